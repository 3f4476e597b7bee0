// Package recheck separates lasting faults from those that a transaction in flight causes.
//
// A transaction's branches are confirmed and replicated one by one, so even a single snapshot can have only some of them.
package recheck

import (
	"context"
	"time"
)

// Pause separates two readings. A nil Pause waits for one second.
type Pause func()

func (p Pause) wait(ctx context.Context) error {
	if p != nil {
		p()
		return nil
	}
	select {
	case <-time.After(time.Second):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Read returns a report, which it reads a second time if it has faults. Only the faults of both readings stay in the report.
// The second reading's other faults are returned as unconfirmed. Data that does not change therefore keeps all of its faults.
func Read[R any](ctx context.Context, pause Pause, read func(context.Context) (R, error), faultsOf func(*R) *[]string) (report R, unconfirmed []string, err error) {
	if report, err = read(ctx); err != nil || len(*faultsOf(&report)) == 0 {
		return report, nil, err
	}
	earlier := map[string]bool{}
	for _, fault := range *faultsOf(&report) {
		earlier[fault] = true
	}
	if err := pause.wait(ctx); err != nil {
		return report, nil, err
	}
	if report, err = read(ctx); err != nil {
		return report, nil, err
	}
	confirmed := []string{}
	for _, fault := range *faultsOf(&report) {
		if earlier[fault] {
			confirmed = append(confirmed, fault)
		} else {
			unconfirmed = append(unconfirmed, fault)
		}
	}
	*faultsOf(&report) = confirmed
	return report, unconfirmed, nil
}
