package main

import (
	"log/slog"

	"github.com/lockstep-tx/lockstep/region/atomicfile"
	"github.com/lockstep-tx/lockstep/region/eventlog"
)

// brokerCmd runs the embedded broker.
type brokerCmd struct {
	Listen   string `help:"Address to listen on. Use a fixed port, so that clients can reconnect after a restart." default:"127.0.0.1:36792" placeholder:"HOST:PORT"`
	DataDir  string `help:"Data directory." required:"" placeholder:"DIR"`
	AddrFile string `help:"Write the listening address to this file. Useful with port 0." placeholder:"FILE"`
	exposureFlags
}

// Run serves until the process is told to stop.
func (c *brokerCmd) Run(e *env) error {
	log := slog.New(slog.NewTextHandler(e.err, nil))
	if err := c.checkUnauthenticated(log, c.Listen); err != nil {
		return err
	}
	return eventlog.RunBroker(e.ctx, eventlog.BrokerConfig{Addr: c.Listen, Dir: c.DataDir, Log: log, Ready: func(addr string) {
		log.Info("broker serves", "addr", addr)
		if c.AddrFile != "" {
			if err := atomicfile.WritePrivate(c.AddrFile, addr); err != nil {
				log.Error("the address file was not written", "err", err)
			}
		}
	}})
}
