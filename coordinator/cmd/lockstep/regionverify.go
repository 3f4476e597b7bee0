package main

import (
	"errors"

	"github.com/lockstep-tx/lockstep/coordinator/internal/control"
)

type regionVerifyCmd struct {
	contextFile
	Slots int `help:"Number of slots to test in each region." default:"8"`
}

// Run writes to every region and reads what each says of the others.
func (c *regionVerifyCmd) Run(e *env) error { return c.with(e, c.run) }

func (c *regionVerifyCmd) run(e *env, o *opened) error {
	checks, err := o.Monitor().Verify(e.ctx, actor(""), c.Slots)
	if err != nil {
		return err
	}
	if c.printChecks(e, o, checks); !control.Passed(checks) {
		return &failure{errors.New("verification failed; see the FAIL lines above"), "lockstep region status " + c.here()}
	}
	return nil
}
