package controlhttp

import (
	"github.com/lockstep-tx/lockstep/coordinator/internal/access"
	"github.com/lockstep-tx/lockstep/coordinator/internal/control"
)

func (c *call) recoveries(none) ([]control.RecoveryReport, error) {
	reports, err := c.Recovery().Recoveries(c.ctx)
	if c.viewer() { // The details can quote balances and participants' URLs.
		for i := range reports {
			reports[i].Lines = nil
			reports[i].Problem = access.Hide(reports[i].Problem)
		}
	}
	return reports, err
}

func (c *call) startRecovery(req control.RecoverRequest) (regionQuery, error) {
	run, err := c.Recovery().StartRecovery(c.ctx, c.actor, req)
	if err != nil {
		return regionQuery{}, err
	}
	c.api.operations.Go(func() {
		log := c.api.Log.With("recovering", req.Region)
		if err := run.Run(c.ctx, func(line string) { log.Info("recovery progress", "step", line) }); err != nil {
			log.Warn("a recovery has stopped", "err", err)
		}
	})
	return regionQuery{req.Region}, nil
}
