package main

import (
	"fmt"

	"github.com/lockstep-tx/lockstep/region/format"
)

type regionUpgradeFormatCmd struct {
	contextFile
	dryRun
}

// Run switches the deployment to the newest record format.
func (c *regionUpgradeFormatCmd) Run(e *env) error {
	return c.with(e, func(e *env, o *opened) error {
		changed, err := o.Membership().UpgradeRecordFormat(e.ctx, actor(c.Who), c.DryRun)
		if err != nil {
			return err
		}
		result := "the deployment now uses record format %d; older releases cannot read its new records\n"
		if !changed {
			result = "the deployment already uses record format %d\n"
		} else if c.DryRun {
			result = "every coordinator can read record format %d; nothing was changed\n"
		}
		_, err = fmt.Fprintf(e.out, result, format.Record.Version)
		return err
	})
}
