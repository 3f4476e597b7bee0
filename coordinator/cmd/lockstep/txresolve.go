package main

import (
	"errors"
	"fmt"
	"net/url"

	"github.com/lockstep-tx/lockstep/coordinator/api/admin"
)

type txResolveCmd struct {
	target
	Gid    []string `arg:"" sep:"none" help:"Gids of the transactions. Each is resolved separately; a failure does not stop the others."`
	Commit bool     `help:"Commit the transactions. A global saga or workflow first runs its remaining steps, and can still be refused." xor:"decision" required:""`
	Abort  bool     `help:"Abort the transactions." xor:"decision" required:""`
	Reason string   `help:"Reason for the audit log, such as a ticket." required:"" placeholder:"TEXT"`
	DryRun bool     `help:"Check that each transaction can take this decision, and change nothing."`

	RequireHolds bool `help:"With --commit: refuse a transaction if a hold cannot be recreated or checked. The default is to warn and commit, which can overdraw an account."`
	Unverified   bool `help:"With --commit: also commit a rebuilt transaction whose holds may not belong to the failed region's commit. A wrong hold creates or destroys money, so first compare each with the client's records."`
}

// Run resolves the transactions. It shows a single one in full, and otherwise one line for each.
func (c *txResolveCmd) Run(e *env) error {
	if len(c.Gid) == 1 && !c.DryRun {
		t, err := c.resolve(e, c.Gid[0])
		if err != nil {
			return err
		}
		return c.show(e, t)
	}
	var failed []error
	for _, gid := range c.Gid {
		t, err := c.resolve(e, gid)
		if err != nil {
			failed = append(failed, fmt.Errorf("%s: %w", shown(gid), err))
		} else if err := c.report(e, t); err != nil {
			return err
		}
	}
	if len(failed) > 0 {
		return fmt.Errorf("%d of %d transactions failed:\n%w", len(failed), len(c.Gid), errors.Join(failed...))
	}
	return nil
}

func (c *txResolveCmd) decision() string {
	if c.Commit {
		return "commit"
	}
	return "abort"
}

func (c *txResolveCmd) resolve(e *env, gid string) (*admin.Transaction, error) {
	t, q := &admin.Transaction{}, url.Values{"gid": {gid}, "decision": {c.decision()}, "reason": {c.Reason}}
	if c.Commit && c.RequireHolds {
		q.Set("decision", admin.CommitIfHeld)
	}
	if c.Commit && c.Unverified {
		q.Set("unverified", "true")
	}
	var err error
	if c.DryRun {
		err = c.get(e, "/v1/transaction/resolvable", q, t)
	} else {
		err = c.post(e, "/v1/transaction/resolve", q, nil, t)
	}
	if err != nil || c.printer(e).json {
		return t, err
	}
	for _, warning := range t.Warnings {
		if _, err := fmt.Fprintln(e.err, "warning:", shown(gid+": "+warning)); err != nil {
			return t, err
		}
	}
	return t, nil
}

func (c *txResolveCmd) report(e *env, t *admin.Transaction) error {
	if p := c.printer(e); p.json {
		t.Next = c.pasteable(t.Next)
		return p.line(t)
	}
	line := t.Gid + ": " + t.Status
	if c.DryRun {
		line += "; would " + c.decision()
	}
	_, err := fmt.Fprintln(e.out, shown(line))
	return err
}
