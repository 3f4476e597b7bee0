package main

import (
	"context"
	"errors"

	"github.com/lockstep-tx/lockstep/coordinator/internal/control"
	"github.com/lockstep-tx/lockstep/coordinator/internal/controlhttp"
	"github.com/lockstep-tx/lockstep/region/reconcile"
	"github.com/lockstep-tx/lockstep/region/registry"
)

// reader is the part of the control service that read-only commands use.
type reader interface {
	Status(context.Context) (*control.Status, error)
	History(ctx context.Context, expectHead string) (*control.History, error)
	Findings(ctx context.Context, all bool) ([]reconcile.Finding, error)
	Participants(context.Context) ([]registry.Participant, error)
	Divergences(context.Context) (*control.Divergences, error)
	Policy(context.Context) (control.Policy, error)
	Preflight(context.Context, control.MoveRequest) ([]control.Check, error)
	PlanMove(context.Context, control.Actor, control.MoveRequest) (*control.MovePlan, error)
}

// readDirectly returns the reader that uses the arbiter.
func readDirectly(s *control.Service) reader {
	return struct {
		control.Monitor
		control.Drift
		control.Recovery
		control.Failovers
		control.Moves
	}{s.Monitor(), s.Drift(), s.Recovery(), s.Failovers(), s.Moves()}
}

// reading runs a read-only command. With a token and no credentials for the arbiter, a coordinator answers it.
// The command uses the arbiter itself if no coordinator serves the control API.
func (c *contextFile) reading(e *env, work func(*env, *opened) error) error {
	o, err := c.load(e)
	if err != nil {
		return err
	}
	var refused error
	if e.getenv("LOCKSTEP_TOKEN") != "" && o.File.ArbiterCert == "" && o.File.ArbiterOptions.User == "" && len(c.ArbiterEndpoints) == 0 {
		if o.read, refused = controlhttp.Dial(e.ctx, o.Regions, c.Timeout); refused == nil {
			return c.explain(o, work(e, o))
		}
	}
	disconnect, err := c.connect(e, o)
	if err != nil {
		return errors.Join(refused, err)
	}
	defer disconnect()
	o.read = readDirectly(o.Service)
	return c.explain(o, work(e, o))
}
