package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/demo"
)

type demoCmd struct {
	Regions  int           `help:"Number of regions." default:"2"`
	Duration time.Duration `help:"Time over which the faults are spread. The demo ends when all are recovered." default:"35s"`
	Keep     bool          `help:"Keep everything running until Ctrl-C, and keep the databases and logs."`
	DB       string        `help:"An empty database for the participants: postgres://… or mysql://…. Defaults to SQLite files." name:"db"`
	Kafka    string        `help:"A Kafka broker for all regions. Defaults to one embedded broker per region." placeholder:"HOST:PORT"`
	Rate     int           `help:"Maximum payments per second in each region." default:"15"`
	Timeline string        `help:"File for the HTML timeline. Defaults to lockstep-demo.html in the temporary directory." placeholder:"FILE"`
}

// Validate refuses what cannot be played.
func (c *demoCmd) Validate() error {
	switch {
	case c.Regions < 2 || c.Regions > 8:
		return fmt.Errorf("--regions %d; 2 to 8 are possible", c.Regions)
	case c.Rate < 1:
		return errors.New("--rate: must be at least one payment per second")
	}
	return nil
}

// Run plays the demo with the programs beside this one.
func (c *demoCmd) Run(e *env) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	participants, err := demoProgram(e, self, "participants/cmd/lockstep-participants")
	if err != nil {
		return err
	}
	chaos, err := demoProgram(e, self, "chaos/cmd/lockstep-chaos")
	if err != nil {
		return err
	}
	if c.Timeline == "" {
		c.Timeline = filepath.Join(os.TempDir(), "lockstep-demo.html")
	}
	return demo.Run(e.ctx, demo.Config{
		Out: e.out, Lockstep: self, Participants: participants, Chaos: chaos, Regions: c.Regions, Duration: c.Duration, Keep: c.Keep, DB: c.DB, Kafka: c.Kafka,
		Rate: c.Rate, Timeline: c.Timeline,
	})
}
