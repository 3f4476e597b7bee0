package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/scenario"
)

// participantSet has two kills, three faults of branch calls, a careless client, a partition, a handover and a region loss. It needs no server or privilege.
var participantSet = []string{"P1", "P5", "M1", "M23", "N14", "careless", "N8", "O3", "O3-forced"}

type ciCmd struct {
	Topology string        `help:"Topology file, as init writes it. Defaults to ${default}." default:"lockstep-chaos.yaml" placeholder:"FILE"`
	Out      string        `help:"Directory for reports, histories and process logs." default:"chaos-out" type:"path"`
	Seed     uint64        `help:"Random seed of the load. Defaults to one derived from the clock."`
	Budget   time.Duration `help:"Time limit, after which the run is inconclusive." default:"50m"`
	Scenario []string      `help:"Run these scenarios instead of the default set." placeholder:"ID"`
	Without  []string      `help:"Exclude these scenarios." placeholder:"ID"`
	Bin      string        `help:"Directory of the lockstep binary. Defaults to this program's directory." type:"path"`
	DB       string        `help:"Server on which the participants' databases are created. Defaults to SQLite files." name:"db" placeholder:"postgres://…|mysql://…"`
	Survive  survivalMode  `help:"With region: run every scenario of the set under lockstep serve --survive region, replace the manual failover O3-forced with O3-unattended, and add slow-region." placeholder:"region"`
}

// Run runs the participant set, and stops at the first violation.
func (c *ciCmd) Run(ctx context.Context, out io.Writer) error {
	if c.Topology == "" {
		return usageError{errors.New("--topology requires a file")}
	}
	return c.asRun().Run(ctx, out)
}

func (c *ciCmd) asRun() *runCmd {
	run := &runCmd{Topology: c.Topology, Out: c.Out, Seed: c.Seed, Budget: &c.Budget, Without: c.Without, Bin: c.Bin, DB: c.DB,
		Scenario: participantSet, Lanes: 16, Shared: true, Strict: true, survive: c.Survive != ""}
	if len(c.Scenario) > 0 {
		run.Scenario = c.Scenario
	} else if run.survive {
		run.Scenario = append(slices.Clone(participantSet), scenario.SlowRegion().ID)
	}
	if run.survive {
		run.Scenario, run.Without = underSurvival(run.Scenario), underSurvival(run.Without)
	}
	return run
}

// switchToSurvival puts the scenarios of participantSet under --survive region. The others may expect an operator, or no failover.
func switchToSurvival(out io.Writer, list []scenario.Scenario) error {
	for i, s := range list {
		if s.Survive || slices.Contains(participantSet, s.ID) {
			list[i] = s.Surviving()
		} else if err := warnOfNoSurvival(out, s.ID); err != nil {
			return err
		}
	}
	return nil
}

func warnOfNoSurvival(out io.Writer, id string) error {
	_, err := fmt.Fprintf(out, "WARNING: a scenario outside the CI set will run without --survive region: %s\n", id)
	return err
}

func underSurvival(ids []string) []string {
	ids = slices.Clone(ids)
	if i := slices.Index(ids, "O3-forced"); i >= 0 {
		ids[i] = scenario.Unattended().ID
	}
	if i := slices.Index(ids, scenario.Careless().ID); i >= 0 {
		ids[i] = scenario.CarelessSurviving().ID
	}
	return ids
}
