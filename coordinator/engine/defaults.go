package engine

import (
	"cmp"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

// Defaults replace the built-in values of options that a client leaves unset. They are stored with each new transaction.
type Defaults struct {
	// Timeout does not apply to sagas and workflows, as in DTM.
	Timeout, RequestTimeout, RetryInterval time.Duration
}

// apply completes an event that begins a transaction.
func (d Defaults) apply(ev txn.Event) txn.Event {
	if d == (Defaults{}) {
		return ev
	}
	switch e := ev.(type) {
	case txn.Prepare:
		d.complete(&e.Spec)
		return e
	case txn.Submit:
		d.complete(&e.Spec)
		return e
	case txn.Execute:
		d.complete(&e.Spec)
		return e
	}
	return ev
}

func (d Defaults) complete(spec *txn.Spec) {
	o := &spec.Opt
	o.RequestTimeout, o.RetryInterval = cmp.Or(o.RequestTimeout, d.RequestTimeout), cmp.Or(o.RetryInterval, d.RetryInterval)
	if spec.Mode != txn.ModeSaga && spec.Mode != txn.ModeWorkflow {
		o.Timeout = cmp.Or(o.Timeout, d.Timeout)
	}
}
