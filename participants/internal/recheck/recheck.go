// Package recheck separates lasting faults from those that a transaction in flight causes.
//
// A transaction's branches are confirmed and replicated one by one, so even a single snapshot can have only some of them.
package recheck

import (
	"context"
	"time"

	"github.com/lockstep-tx/lockstep/region/delay"
)

// Pause separates two readings. A nil Pause waits for one second.
type Pause func()

func (p Pause) wait(ctx context.Context) error {
	if p != nil {
		p()
		return nil
	}
	if !delay.Wait(ctx, time.Second) {
		return ctx.Err()
	}
	return nil
}

// Read returns a report, which it reads a second time if it has faults. The second report keeps all of its faults, and those that
// the first one lacks are also returned as unconfirmed. They may be real: a lasting fault's text can contain totals that change.
func Read[R any](ctx context.Context, pause Pause, read func(context.Context) (R, error), faultsOf func(R) []string) (report R, unconfirmed []string, err error) {
	if report, err = read(ctx); err != nil || len(faultsOf(report)) == 0 {
		return report, nil, err
	}
	earlier := map[string]bool{}
	for _, fault := range faultsOf(report) {
		earlier[fault] = true
	}
	if err := pause.wait(ctx); err != nil {
		return report, nil, err
	}
	if report, err = read(ctx); err != nil {
		return report, nil, err
	}
	for _, fault := range faultsOf(report) {
		if !earlier[fault] {
			unconfirmed = append(unconfirmed, fault)
		}
	}
	return report, unconfirmed, nil
}
