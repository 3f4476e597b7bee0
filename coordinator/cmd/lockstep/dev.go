package main

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/internal/dev"
)

type devCmd struct {
	DataDir string `help:"Directory for the data and the logs." default:".lockstep-dev" placeholder:"DIR"`

	Up     devUpCmd     `cmd:"" default:"withargs" help:"Run two regions and your own services on this machine until Ctrl-C. You can leave out up."`
	Lose   devLoseCmd   `cmd:"" help:"Kill every process of a development region, and fail it over."`
	Return devReturnCmd `cmd:"" help:"Start a lost development region again, recover it, and fail back."`
}

type devUpCmd struct {
	Topology string   `help:"Topology file with your services, which are started and registered in both regions." placeholder:"FILE"`
	Keep     bool     `help:"Keep the data at the end. A later run continues with it, on the same addresses, and keeps it too."`
	Survive  string   `help:"With the value region, the coordinators fail a lost region over and back by themselves." enum:",region" default:"" placeholder:"region"`
	DB       []string `help:"PostgreSQL or MySQL server on which your services' databases are created. With east=URL or west=URL, that region uses your existing database, which is never dropped. Repeatable. Defaults to SQLite files." name:"db" sep:"none" placeholder:"[REGION=]URL"`
}

// Run runs until it is interrupted.
func (c *devUpCmd) Run(e *env, parent *devCmd) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	return dev.Run(e.ctx, dev.Config{Out: e.out, Lockstep: self, Dir: parent.DataDir, Keep: c.Keep, Topology: c.Topology, Survive: c.Survive != "", DB: strings.Join(c.DB, "\n")})
}

type devLoseCmd struct {
	Region     string `arg:"" help:"The region to kill: east or west."`
	AtRisk     string `help:"Whether the lost region's accounts may be debited before it returns." enum:"allow,block" default:"allow"`
	Manual     bool   `help:"Only kill the processes, so that you can practise lockstep region failover."`
	EraseDisks bool   `help:"Also delete the region's data, including every table of your services' databases. Refused for a database that lockstep dev did not create."`
}

// Run asks the running lockstep dev.
func (c *devLoseCmd) Run(e *env, parent *devCmd) error {
	return parent.ask(e, dev.Request{Region: c.Region, AtRisk: c.AtRisk, EraseDisks: c.EraseDisks, Manual: c.Manual})
}

type devReturnCmd struct {
	Region string `arg:"" help:"The lost region to start again."`
	Manual bool   `help:"Only start the processes, so that you can practise lockstep region recover."`
}

// Run asks the running lockstep dev.
func (c *devReturnCmd) Run(e *env, parent *devCmd) error {
	return parent.ask(e, dev.Request{Return: true, Region: c.Region, Manual: c.Manual})
}

func (c *devCmd) ask(e *env, request dev.Request) error {
	done, err := dev.Ask(e.ctx, c.DataDir, request)
	_, writeErr := fmt.Fprint(e.out, done)
	return errors.Join(err, writeErr)
}
