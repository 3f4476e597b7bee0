package reconcile

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"

	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/rowdiff"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file reports blocked accounts, and completes an adoption that was refused.

// refused reports whether a region has blocked an account because it could not adopt it.
func (s *stateScan) refused(region, id string) bool {
	for _, block := range s.audits[region].Blocks {
		if block.Account == id && block.Gid == "" {
			return true
		}
	}
	return false
}

func (s *stateScan) blocks(ctx context.Context, region string) error {
	var blocked []string
	for _, block := range s.audits[region].Blocks {
		blocked = append(blocked, block.Account)
	}
	digests := s.newAccountScan(&Report{}, s.name).read(ctx, blocked, false, nil) // A region that does not answer leaves the finding without a repair.
	for _, block := range s.audits[region].Blocks {
		id := block.Account
		repaired := block.Gid == "" && !s.reported[[2]string{"", id}]
		for _, peer := range s.Regions {
			if local, other := s.account(region, id), s.account(peer, id); local != nil && other != nil {
				repaired = repaired && !other.Unsound && other.Problem == "" && other.Definition == local.Definition && other.Balance == local.Balance
			} else if s.participants(peer)[s.name] != "" {
				local, other := digests[region][id], digests[peer][id]
				repaired = repaired && local.trusted() && other.trusted() && local.Settled == other.Settled && other.Want == ""
			}
		}
		f := s.report(region, id, "account %s is blocked in %s until its other findings are repaired: %s", id, region, block.Cause)
		f.differs(rowdiff.Of("lockstep_blocked (row)", rowdiff.Present, rowdiff.Missing))
		if f.Gid = cmp.Or(block.Gid, "adoption"); repaired {
			f.Text = fmt.Sprintf("account %s is equal in all regions now, but still blocked in %s: %s", id, region, block.Cause)
			f.proposes("complete the adoption and unblock the account", accountRepair{Do: "unblock", Account: id})
		}
	}
	return nil
}

// restoreReleasedHolds gives a ledger the holds of the slot's last release again, because a refused adoption may have skipped some.
func (r *Reconciler) restoreReleasedHolds(ctx context.Context, f *Finding) error {
	type release struct {
		Epoch slot.Epoch
		Data  json.RawMessage
	}
	owner := r.Owners[f.Slot]
	if owner.Region != f.Region || owner.Forced() {
		return nil
	}
	var last release
	for _, region := range r.Regions {
		endpoint := r.participants(region)[f.Participant]
		if endpoint == "" {
			continue
		}
		raw, status, err := r.call(ctx, nil, http.MethodGet, fmt.Sprintf("%s"+protocol.Released+"?slot=%d&epoch=%d&last=true", endpoint, f.Slot, owner.Epoch), nil, nil)
		var found release
		if err == nil {
			err = json.Unmarshal(raw, &found)
		}
		if err != nil && status != http.StatusNotFound {
			return err
		}
		if found.Epoch > last.Epoch {
			last = found
		}
	}
	var source struct{ Holds []json.RawMessage }
	if last.Data != nil {
		if err := json.Unmarshal(last.Data, &source); err != nil {
			return fmt.Errorf("the release of slot %d: %w", f.Slot, err)
		}
	}
	for holds := range slices.Chunk(source.Holds, inspectAtOnce) {
		order := *f
		order.proposes("", map[string]any{"do": "holds", "account": f.Account, "source": map[string]any{"holds": holds}})
		if _, err := r.atParticipant(ctx, &order, protocol.Mend); err != nil {
			return err
		}
	}
	return nil
}
