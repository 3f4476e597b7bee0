package repair

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"strings"

	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/remote"
)

// This file puts records back into a journal that has lost them (D14 to D16, D18, D20). Under load the events of transactions lie between
// those of others: where a journal has lost several, each continues what another has, and none can be put back alone.

// besides tells findings of records in list of all others that stand in their slot, also of those that were given up.
func besides(all, list []findings.Finding) {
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
func (r *Repairer) restore(ctx context.Context, f *findings.Finding) (string, error) {
	const path = "/v1/drift/restore"
	raw, err := r.Post(ctx, f.Region, path, f.Evidence)
	if all := f.Scan.Beside; errors.Is(err, remote.ErrRefused) && all != nil && !all.Sent && len(all.Rows) > 1 {
		raw, err = r.Post(ctx, f.Region, path, bytes.Join(append([][]byte{f.Evidence}, all.Rows...), []byte("\n")))
		all.Sent = err == nil || errors.Is(err, remote.ErrRefused)
	}
	return strings.TrimSpace(string(raw)), err
}

// OverrulePath stores a committed record beside an abort. It first checks that every branch is posted, so a forged record does not spread.
const OverrulePath = "/v1/region/divergence/overrule"

func (r *Repairer) copySettlement(ctx context.Context, f *findings.Finding) (string, error) {
	var evidence findings.Settlement
	if err := json.Unmarshal(f.Evidence, &evidence); err != nil {
		return "", fmt.Errorf("the finding's evidence: %w", err)
	}
	var result struct{ Error string }
	raw, err := r.Post(ctx, f.Region, OverrulePath+"?gid="+url.QueryEscape(f.Gid), evidence.Committed)
	if err == nil {
		err = json.Unmarshal(raw, &result)
	}
	switch {
	case err != nil:
		return "", err
	case result.Error != "":
		return "", fmt.Errorf("%w: %s", remote.ErrFailed, result.Error)
	case !r.HasSettlement(ctx, f.Region, f.Gid):
		return "", errors.New("the settlement could not be read back")
	}
	return "the journal now reports the commit", nil
}

// driveOn has the region whose transaction it is put the record back from its journal and drive it: the same as an operator's retry.
func (r *Repairer) driveOn(ctx context.Context, f *findings.Finding) (string, error) {
	known, err := r.Known(ctx, nil, []string{f.Gid}, "")
	if err != nil {
		return "", err
	}
	if what := known[f.Gid]; what == messages.KnownOpen || what == messages.KnownFinished {
		return "its transaction is " + what + " again", nil // by the repair of another hold of it
	}
	owner := r.Owners[f.Slot].Region
	row, err := r.Row(ctx, nil, owner, f.Gid)
	if err != nil {
		return "", err
	}
	if row.Row == nil || !row.Sound {
		return "", fmt.Errorf("%w: %s has no decision of %q any more that its chain proves", remote.ErrRefused, owner, f.Gid)
	}
	_, err = r.Post(ctx, owner, "/v1/transaction/retry?gid="+url.QueryEscape(f.Gid), nil)
	return "driven on from its decision in " + owner, err
}
