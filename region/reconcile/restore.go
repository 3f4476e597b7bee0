package reconcile

import (
	"bytes"
	"context"
	"errors"
	"strings"

	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
)

// This file puts records back into a journal that has lost them (D14 to D16, D18, D20). Under load the events of transactions lie between
// those of others: where a journal has lost several, each continues what another has, and none can be put back alone.

// besides tells findings of records in list of all others that stand in their slot, also of those that were given up.
func besides(all, list []Finding) {
	type inSlot struct {
		region string
		slot   int
	}
	by := map[inSlot]*findings.Together{}
	for i := range all {
		f := &all[i]
		if !findings.OfRecord(f) || !f.Stands() {
			continue
		}
		at := inSlot{f.Region, f.Slot}
		if by[at] == nil {
			by[at] = &findings.Together{}
		}
		by[at].Rows = append(by[at].Rows, f.Evidence)
	}
	for i := range list {
		if f := &list[i]; findings.OfRecord(f) {
			f.Scan.Beside = by[inSlot{f.Region, f.Slot}]
		}
	}
}

// restore puts a finding's record back. Where it is refused alone, all of its slot are sent with it, once: then each is there, or will not be.
func (r *Repairer) restore(ctx context.Context, f *Finding) (string, error) {
	const path = "/v1/drift/restore"
	raw, err := r.Post(ctx, f.Region, path, f.Evidence)
	if all := f.Scan.Beside; errors.Is(err, ErrRefused) && all != nil && !all.Sent && len(all.Rows) > 1 {
		raw, err = r.Post(ctx, f.Region, path, bytes.Join(append([][]byte{f.Evidence}, all.Rows...), []byte("\n")))
		all.Sent = err == nil || errors.Is(err, ErrRefused)
	}
	return strings.TrimSpace(string(raw)), err
}

// again is a repair that a person has asked for once more.
func (r *Repairer) again(ctx context.Context, a *arbiter.Arbiter, f *Finding) (string, error) {
	outcome, err := r.repair(ctx, f)
	if !errors.Is(err, ErrRefused) || !findings.OfRecord(f) {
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
