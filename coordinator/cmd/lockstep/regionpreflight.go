package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/internal/control"
	"github.com/lockstep-tx/lockstep/region/failover"
)

// withCommands appends each check's next step to its text.
func (c *contextFile) withCommands(o *opened, checks []control.Check) []control.Check {
	checks = slices.Clone(checks)
	for i, check := range checks {
		if check.Action.Kind != "" {
			checks[i].Text += ": " + c.command(o, check.Action)
		}
	}
	return checks
}

func (c *contextFile) printChecks(e *env, o *opened, checks []control.Check) {
	for _, check := range c.withCommands(o, checks) {
		word := "ok  "
		switch {
		case check.Waived:
			word = "waived"
		case check.Warning:
			word = "warn"
		case !check.OK:
			word = "FAIL"
		}
		lines := []string{check.Text}
		if check.List {
			lines = strings.Split(check.Text, "\n")
		}
		for i, line := range lines {
			lines[i] = shown(cut(strings.TrimSpace(line), 600))
		}
		fmt.Fprintf(e.out, "%s %s: %s\n", word, shown(check.Name), strings.Join(lines, "\n     "))
	}
}

type regionPreflightCmd struct {
	moveFlags
	From   string `help:"Source region." required:""`
	To     string `help:"Target region." required:""`
	Output string `help:"Output format: table or json." enum:"table,json" default:"table" short:"o"`
}

// Run checks.
func (c *regionPreflightCmd) Run(e *env) error { return c.reading(e, c.run) }

func (c *regionPreflightCmd) run(e *env, o *opened) error {
	checks, err := o.read.Preflight(e.ctx, c.request(failover.Handover, c.From, c.To, 0))
	if err != nil {
		return err
	}
	if c.Output != "json" {
		c.printChecks(e, o, checks)
	} else if err := json.NewEncoder(e.out).Encode(c.withCommands(o, checks)); err != nil {
		return err
	}
	if !control.Passed(checks) {
		return &failure{errors.New("the preflight failed"), "lockstep region status " + c.here()}
	}
	return nil
}
