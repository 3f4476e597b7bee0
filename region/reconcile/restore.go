package reconcile

import (
	"bytes"
	"context"
	"errors"
	"strings"

	"github.com/lockstep-tx/lockstep/region/arbiter"
)

// together are the records that a region is to have back in one slot.
type together struct {
	rows [][]byte
	sent bool
}

// ofRecord says whether a finding's repair puts a record back.
func (f *Finding) ofRecord() bool {
	switch f.Class {
	case EventMissing, TxMissing, Overwritten, StatusFlipped, RecordAltered:
		return f.Repair != "" && f.Rest == "" && !f.ofHold() && !f.ofUndriven()
	}
	return false
}

// RestoresRecord reports whether the finding's repair puts a record back into a journal.
func (f *Finding) RestoresRecord() bool { return f.ofRecord() }

// This section puts records back into a journal that has lost them (D14 to D16, D18, D20). Under load the events of transactions lie between
// those of others: where a journal has lost several, each continues what another has, and none can be put back alone.

// besides tells findings of records in list of all others that stand in their slot, also of those that were given up.
func besides(all, list []Finding) {
	type inSlot struct {
		region string
		slot   int
	}
	by := map[inSlot]*together{}
	for i := range all {
		f := &all[i]
		if !f.ofRecord() || !f.Stands() {
			continue
		}
		at := inSlot{f.Region, f.Slot}
		if by[at] == nil {
			by[at] = &together{}
		}
		by[at].rows = append(by[at].rows, f.Evidence)
	}
	for i := range list {
		if f := &list[i]; f.ofRecord() {
			f.Scan.Beside = by[inSlot{f.Region, f.Slot}]
		}
	}
}

// restore puts a finding's record back. Where it is refused alone, all of its slot are sent with it, once: then each is there, or will not be.
func (r *Repairer) restore(ctx context.Context, f *Finding) (string, error) {
	const path = "/v1/drift/restore"
	raw, err := r.Post(ctx, f.Region, path, f.Evidence)
	if all := f.Scan.Beside; errors.Is(err, ErrRefused) && all != nil && !all.sent && len(all.rows) > 1 {
		raw, err = r.Post(ctx, f.Region, path, bytes.Join(append([][]byte{f.Evidence}, all.rows...), []byte("\n")))
		all.sent = err == nil || errors.Is(err, ErrRefused)
	}
	return strings.TrimSpace(string(raw)), err
}

// again is a repair that a person has asked for once more.
func (r *Repairer) again(ctx context.Context, a *arbiter.Arbiter, f *Finding) (string, error) {
	outcome, err := r.repair(ctx, f)
	if !errors.Is(err, ErrRefused) || !f.ofRecord() {
		return outcome, err
	}
	all, err := List(ctx, a)
	if err != nil {
		return "", err
	}
	one := []Finding{*f}
	besides(all, one)
	return r.repair(ctx, &one[0])
}
