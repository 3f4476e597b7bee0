package main

import (
	"github.com/lockstep-tx/lockstep/region/sqlconn"
	"github.com/lockstep-tx/lockstep/region/stmtcache"
)

func init() {
	stmtcache.Enable()
	sqlconn.EnablePipelining()
	sqlconn.EnableStrictMode()
}
