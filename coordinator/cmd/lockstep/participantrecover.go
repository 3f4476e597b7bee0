package main

import (
	"cmp"
	"errors"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/control"
)

type participantRecoverCmd struct {
	contextFile
	Name       string        `arg:"" optional:"" help:"Name of the participant. Default: every participant of the region that needs it."`
	Region     string        `help:"The region of the database." required:"" placeholder:"NAME"`
	Reason     string        `help:"Reason for the audit log, such as a ticket." required:"" placeholder:"TEXT"`
	AcceptLoss bool          `help:"Let the database serve although some acknowledged transactions cannot be restored. Use it only after the command has stopped and named them."`
	Force      bool          `help:"Also recover a database that counts as current, such as one in which a drift scan misses postings. Its accounts pause meanwhile."`
	Wait       time.Duration `help:"Stop if a step makes no progress for this long. The coordinator continues." default:"2m"`
}

// Run recovers the database.
func (c *participantRecoverCmd) Run(e *env) error { return c.with(e, c.run) }

func (c *participantRecoverCmd) run(e *env, o *opened) error {
	out := &linePrinter{e: e}
	request := control.ParticipantRecovery{Name: c.Name, Region: c.Region, Reason: c.Reason, AcceptLoss: c.AcceptLoss, Force: c.Force, Wait: c.Wait}
	err := o.Registry().RecoverParticipant(e.ctx, actor(""), request, out.line)
	if refusal, ok := errors.AsType[*control.Error](err); ok && refusal.Code == control.ConsentRequired {
		again := "lockstep participant recover " + refusal.Action.Participant + " --region " + c.Region + " " + flagOf("reason", c.Reason) + " --accept-loss " + c.here()
		return &failure{err, again + "  # only if no better database exists"}
	}
	return out.finish(err, cmp.Or(c.Name, "every checked database")+" is current in "+c.Region, "")
}
