package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/api/admin"
	"github.com/lockstep-tx/lockstep/coordinator/internal/control"
	"github.com/lockstep-tx/lockstep/coordinator/internal/storerecovery"
)

type participantRecoverCmd struct {
	target
	ArbiterEndpoints []string `help:"Client addresses of the arbiter's members. Overrides the regions file." placeholder:"HOST:PORT"`

	Name             string        `arg:"" optional:"" help:"Name of the participant. With --context, the default is every participant of the region that needs it."`
	Reason           string        `help:"Reason for the audit log, such as a ticket." required:"" placeholder:"TEXT"`
	AcceptLoss       bool          `help:"Let the database serve although some acknowledged transactions cannot be restored. Use it only after the command has stopped and named them."`
	Force            bool          `help:"Recover the database even if Lockstep considers it up to date, for example when a drift scan reports missing postings. Its accounts pause meanwhile."`
	OldServerStopped bool          `help:"Let a database on a new or restarted server serve although a region does not answer. Use it only if no other server with this database can be reached from any region."`
	Wait             time.Duration `help:"Stop waiting if a step makes no progress for this long. The coordinator continues the recovery." default:"2m"`
}

// Run recovers the database.
func (c *participantRecoverCmd) Run(e *env) error {
	if c.Output == "json" {
		return usageError{errors.New("--output json is not supported: the command prints its progress, and its exit code is the result")}
	}
	out := &linePrinter{e: e}
	request := control.ParticipantRecovery{Name: c.Name, Reason: c.Reason, AcceptLoss: c.AcceptLoss, Force: c.Force, OldServerStopped: c.OldServerStopped, Wait: c.Wait}
	if c.file == nil {
		e.audit.Reason = c.Reason
		return c.finish(out, control.RecoverWithoutArbiter(e.ctx, request, c.Timeout, c.sender(e), out.line), "")
	}
	request.Region = cmp.Or(c.Region, c.file.Names()[0])
	file := contextFile{Context: c.Context, ArbiterEndpoints: c.ArbiterEndpoints, Timeout: c.Timeout, TokenInTheClear: c.TokenInTheClear}
	return file.with(e, func(e *env, o *opened) error {
		return c.finish(out, o.Registry().RecoverParticipant(e.ctx, actor(""), request, out.line), " in "+request.Region)
	})
}

// sender stops at an error that waiting cannot cure.
func (c *participantRecoverCmd) sender(e *env) control.RecoverySender {
	return func(_ context.Context, request storerecovery.Request) (state storerecovery.Progress, _ error) {
		err := c.post(e, storerecovery.Path, nil, request, &state)
		if refusal, ok := errors.AsType[*admin.Error](err); ok && refusal.Code != "unavailable" {
			err = &control.Error{Code: control.Conflict, Err: fmt.Errorf("%w; without --context, the coordinator needs --participant-databases, and you need the operator role", refusal)}
		}
		return state, err
	}
}

func (c *participantRecoverCmd) finish(out *linePrinter, err error, where string) error {
	if refusal, ok := errors.AsType[*control.Error](err); ok && refusal.Code == control.ConsentRequired {
		again := c.command("participant", "recover", refusal.Action.Participant) + " " + flagOf("reason", c.Reason) + " --accept-loss"
		return &failure{err, again + "  # only if no better database exists"}
	}
	return out.finish(err, cmp.Or(c.Name, "every checked database")+" is current"+where, "")
}
