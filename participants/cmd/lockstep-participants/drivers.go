package main

import (
	"github.com/lockstep-tx/lockstep/participants/internal/stmtcache"
	"github.com/lockstep-tx/lockstep/region/sqlconn"
)

func init() {
	stmtcache.Enable()
	sqlconn.EnablePipelining()
	sqlconn.EnableStrictMode()
}
