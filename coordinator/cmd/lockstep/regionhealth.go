package main

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/control"
	"github.com/lockstep-tx/lockstep/coordinator/internal/health"
	"github.com/lockstep-tx/lockstep/coordinator/internal/services"
	"github.com/lockstep-tx/lockstep/coordinator/internal/text"
)

// Run shows the regions. Without the arbiter it shows what the coordinators know, and fails.
func (c *regionStatusCmd) Run(e *env) error {
	connected := false
	show := func(e *env, o *opened) error {
		connected = true
		status, err := o.read.Status(e.ctx)
		if err != nil {
			return err
		}
		return cmp.Or(c.print(e, o, status), arbiterFailure(status), c.check(o, status))
	}
	cause := c.reading(e, show)
	isOutage := services.Unavailable(cause)
	if connected || !isOutage && health.ReasonOf(cause) != health.CertificateExpired {
		return cause
	}
	o, err := c.load(e)
	if err != nil {
		return err
	}
	status, err := o.Monitor().StatusWithoutArbiter(e.ctx, cause)
	if err != nil {
		return err
	}
	if isOutage && status.ArbiterUnread { // The first read may have gone to the one member that hangs.
		if cause = c.reading(e, show); connected {
			return cause
		}
	}
	return cmp.Or(c.print(e, o, status), cause)
}

// printVerdict prints the lines with which the status begins.
func (c *regionStatusCmd) printVerdict(e *env, o *opened, v control.Verdict) error {
	out := &linePrinter{e: e}
	out.line("VERDICT: " + v.Headline)
	out.line("  requests:   " + v.Traffic)
	out.line("  protection: " + v.Protection)
	out.line("  to do:      " + v.Advice)
	if step := c.command(o, v.Action); step != "" {
		out.line("  command:    " + step)
	}
	out.line("")
	return out.err
}

func (c *regionStatusCmd) check(o *opened, status *control.Status) error {
	issues := status.NeedsAction(time.Now())
	if !c.Check || len(issues) == 0 {
		return nil
	}
	step := cmp.Or(c.command(o, issues[0].Action), "lockstep region verify "+c.here())
	return &failure{fmt.Errorf("action is needed: %s", issues[0].Summary), step}
}

func arbiterFailure(status *control.Status) error {
	if len(status.Arbiter) == 0 || status.Arbiter[0].Up {
		return nil
	}
	return fmt.Errorf("arbiter: %s", status.Arbiter[0].Cause)
}

// printHealth prints the components of each region and of the arbiter.
func printHealth(e *env, status *control.Status) error {
	out := &linePrinter{e: e}
	list := func(title string, components []health.Component) {
		var states []string
		for _, c := range components {
			state := " DOWN"
			if c.Up {
				state = " up"
			} else if c.Kind == health.Arbiter && status.ArbiterUnread {
				state = " not read"
			}
			c.Region = ""
			states = append(states, c.String()+state)
		}
		if len(states) > 0 {
			out.line(title + strings.Join(states, ", "))
		}
	}
	for _, r := range status.Regions {
		list(r.Region+": ", r.Components)
	}
	list("", status.Arbiter)
	return out.err
}

// printIssues prints each cause with its effect, and its consequences in one line each.
func (c *regionStatusCmd) printIssues(e *env, o *opened, issues []control.Issue) error {
	out := &linePrinter{e: e}
	for _, issue := range issues {
		if issue.CausedBy != "" {
			out.line("    as a result: " + text.ShortenCause(issue.Summary, 240))
			continue
		}
		severity := "WARNING: "
		if issue.Critical {
			severity = "CRITICAL: "
		} else if issue.Planned {
			severity = "PLANNED: "
		}
		out.line(severity + issue.Summary)
		if issue.Clients != "" {
			out.line("  " + issue.Clients)
		}
		out.line("  " + strings.TrimSpace(issue.Effect+" See docs/"+issue.Runbook))
		if step := c.command(o, issue.Action); step != "" && issue.Action.Kind != control.ShowStatus {
			out.line("  run: " + step)
		}
	}
	if len(issues) > 0 {
		out.line("")
	}
	return out.err
}
