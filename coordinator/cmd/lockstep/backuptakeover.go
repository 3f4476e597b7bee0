package main

import (
	"cmp"
	"context"
	"errors"
	"regexp"

	"github.com/lockstep-tx/lockstep/coordinator/internal/confinement"
)

type backupTakeOverCmd struct {
	target
	requiredReason
	ArbiterEndpoints []string `help:"Client addresses of the arbiter's members. Overrides the regions file." placeholder:"HOST:PORT"`

	Address []string `help:"Base URL, or HOST:PORT for gRPC, of a participant that the original deployment does not use." placeholder:"URL"`
	All     bool     `help:"Take over every participant. Use it only if the original deployment is permanently gone."`
}

// Run permits the addresses.
func (c *backupTakeOverCmd) Run(e *env) error {
	takeover := confinement.Takeover{Addresses: c.Address, All: c.All}
	if err := cmp.Or(c.use(e), takeover.Check()); err != nil {
		return usageError{err}
	}
	var err error
	if c.file == nil {
		err = c.post(e, confinement.TakeOverPath, nil, takeover, &takeover)
	} else {
		file := contextFile{Context: c.Context, ArbiterEndpoints: c.ArbiterEndpoints, Timeout: c.Timeout, TokenInTheClear: c.TokenInTheClear}
		err = file.with(e, func(e *env, o *opened) error { return o.Recovery().TakeOver(e.ctx, actor(""), takeover) })
	}
	if err == nil && c.Output == "json" {
		return c.printer(e).object(takeover)
	}
	return (&linePrinter{e: e}).finish(err, "this deployment may now call "+takeover.String()+"; its coordinators read that permission every 2 s", "")
}

// confine keeps a command in a restored deployment away from the original's participants.
func (o *opened) confine(ctx context.Context) error {
	state, err := confinement.Read(ctx, o.Arbiter)
	if state != nil {
		gate := &confinement.Gate{State: func(ctx context.Context) (*confinement.State, error) { return confinement.Read(ctx, o.Arbiter) }}
		o.Branch = gate.Transport(o.Branch)
	}
	return err
}

// asCopy is the flag of both restores.
type asCopy struct {
	AsCopy string `help:"Restore as a separate deployment, for staging or a drill. It gets its own ID and no participant endpoints. Give the arbiter and the region the same name." placeholder:"NAME"`
}

var copyNameRule = regexp.MustCompile(`^[a-z0-9-]{0,20}$`)

func (c asCopy) checkCopyName() error {
	if !copyNameRule.MatchString(c.AsCopy) {
		return usageError{errors.New("--as-copy takes up to 20 lower-case letters, digits and dashes")}
	}
	return nil
}
