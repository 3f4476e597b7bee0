package engine

import (
	"context"
	"fmt"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

// This file bounds what a failover can lose. While replication lags, no transaction begins with regional durability.

// boundLoss returns the event with which a new transaction may begin: ev itself, or ev with global durability.
// The request's digest stays as it is, so a repeat still matches.
func (c *Core) boundLoss(n int, ev txn.Event) (txn.Event, error) {
	if !c.isStrict(n) && (c.lagging == nil || globally(ev)) {
		return ev, nil
	}
	var err error
	switch e := ev.(type) {
	case txn.Prepare:
		if isCanary(e.Spec.Mode, e.Spec.Labels) {
			return ev, nil
		}
		err = c.makeGlobal(n, &e.Spec)
		ev = e
	case txn.Submit:
		err = c.makeGlobal(n, &e.Spec)
		ev = e
	case txn.Execute:
		err = c.makeGlobal(n, &e.Spec)
		ev = e
	}
	return ev, err
}

// CanaryLabel marks the XA transactions with which a coordinator tests a slot. They never commit, so they may begin while
// replication lags. XA is only available over DTM's protocols, which have no labels.
const CanaryLabel = "canary"

func (c *Core) makeGlobal(n int, spec *txn.Spec) error {
	if c.isStrict(n) {
		return c.requireGlobal(spec)
	}
	spec.Opt.Durability = txn.Global
	var obstacle any
	switch {
	case spec.Mode != txn.ModeTCC && spec.Mode != txn.ModeMsg:
		obstacle = "a " + spec.Mode.String() + " transaction does its work before the decision"
	case txn.FitsGlobal(spec) != nil:
		obstacle = "the transaction is too large"
	case c.isRecovering(n):
		// The abort of a global transaction is final at once, but the failed region may have committed this gid as a regional one.
		obstacle = "the transaction's slot has not recovered from a failover"
	case c.global != nil:
		obstacle = c.global
	default:
		return nil
	}
	return fmt.Errorf("%w: %w. Global durability is not possible, because %v; repeat the request later", ErrUnavailable, c.lagging, obstacle)
}

// LossBound limits the age of a region's unreplicated commits.
type LossBound interface {
	// Exceeded is asked every second, and must not block. While it returns an error, new transactions get global durability or are refused.
	Exceeded() error
}

// ReadLossBound applies a change of Config.LossBound's answer at once.
func (r *Runner) ReadLossBound(ctx context.Context) error {
	return r.Ask(ctx, func(c *Core, _ int64) { c.lagging = r.lagging() })
}

// lagging returns the result of Config.LossBound.
func (r *Runner) lagging() error {
	if r.cfg.LossBound == nil {
		return nil
	}
	return r.cfg.LossBound.Exceeded()
}
