package compare

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
	"github.com/lockstep-tx/lockstep/region/rowdiff"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file checks fence rows against the arbiter, and barrier rows against holds and journals.

// fenceRow mirrors barrier.FenceState.
type fenceRow struct {
	Slot      int         `json:"slot"`
	Epoch     slot.Epoch  `json:"epoch"`
	HomeEpoch slot.Epoch  `json:"home_epoch"`
	Replica   bool        `json:"replica"`
	Floor     int64       `json:"floor"`
	Policy    fencePolicy `json:"policy"`
}

type fencePolicy struct {
	Risk  string     `json:"risk"`
	Cap   int64      `json:"cap"`
	Since slot.Epoch `json:"since"`
}

func (f fenceRow) String() string {
	if f.Epoch == 0 {
		return "no row"
	}
	return fmt.Sprintf("epoch=%d home_epoch=%d copied=%t risk=%q cap=%d risk_epoch=%d floor_ms=%d", f.Epoch, f.HomeEpoch, f.Replica, f.Policy.Risk, f.Policy.Cap, f.Policy.Since, f.Floor)
}

// columns returns nil for a missing row.
func (f fenceRow) columns() any {
	if f.Epoch == 0 {
		return nil
	}
	return map[string]any{
		"epoch": f.Epoch, "home_epoch": f.HomeEpoch, "copied": f.Replica, "floor_ms": f.Floor, "risk": f.Policy.Risk, "cap": f.Policy.Cap, "risk_epoch": f.Policy.Since,
	}
}

// expected returns the row that the slot's owner implies. It allows for adoptions and announcements that are still to come.
func (f fenceRow) expected(region string, owner slot.Owner, recovering bool) fenceRow {
	home, want := owner.Region == region, f
	// Only a release sets an epoch without a region, and it leaves a replica.
	left := f.Epoch == owner.Epoch || f.Epoch.Region() == 0 && f.Epoch+slot.Epoch(owner.Epoch.Region()) == owner.Epoch
	switch {
	case owner.Status != slot.Active || owner.Epoch == 0:
		return f
	case f.Epoch == 0 && home && owner.Seal != nil:
		// Only an adoption can show that the accounts have arrived.
		return fenceRow{Slot: f.Slot, Epoch: owner.Epoch, Replica: true}
	case home && (f.Epoch == 0 || f.HomeEpoch == owner.Epoch || f.HomeEpoch > owner.Epoch && !f.Replica):
		want.Epoch, want.HomeEpoch, want.Replica = owner.Epoch, owner.Epoch, false
	case f.Epoch == 0, f.HomeEpoch > owner.Epoch, !home && left && !f.Replica && owner.Lost == 0:
		want.Epoch, want.HomeEpoch, want.Replica = owner.Epoch, 0, true
	}
	want.Epoch = min(want.Epoch, owner.Epoch)
	switch {
	case want.Replica, !recovering:
		want.Policy = fencePolicy{}
	case home && owner.Lost != 0 && f.Policy.Since >= owner.Epoch:
		want.Policy = fencePolicy{string(cmp.Or(owner.Risk.Policy, slot.Allow)), owner.Risk.Cap, owner.Epoch}
	}
	if f.Floor > time.Now().UnixMilli() {
		want.Floor = 0
	}
	return want
}

func (s *stateScan) fences(ctx context.Context, region string) error {
	if !s.Table.Named(s.name).Movable() {
		return nil // Coordinators do not announce homes to it.
	}
	rows, owners := map[int]fenceRow{}, s.Owners
	for _, row := range s.audits[region].Fences {
		rows[row.Slot] = row
	}
	if s.ReadOwners != nil { // No row can be newer than owners that are read after it.
		var err error
		if owners, err = s.ReadOwners(ctx); err != nil {
			return err
		}
	}
	recovering := slices.ContainsFunc(owners[:], func(o slot.Owner) bool { return o.Lost != 0 })
	for n, owner := range owners {
		row := rows[n]
		row.Slot = n
		want := row.expected(region, owner, recovering)
		if row == want {
			continue
		}
		f := s.report(region, "", "the fence of slot %d in %s has %v; expected %v", n, region, row, want)
		f.Slot = n
		findings.SetComparison(f, "lockstep_fence", row.columns(), want.columns(), "the arbiter")
		if row.Epoch == 0 && want.Replica && owner.Region == region { // That row alone would leave the accounts unusable.
			// A second adoption would replay the handover's snapshot over newer balances.
			f.Text += fmt.Sprintf("; if the slot's handover had completed, do not adopt it again: insert its row with epoch and home_epoch %d and copied false. "+
				"Otherwise insert the expected row and restart the region's coordinators", owner.Epoch)
		} else if want.Epoch >= row.Epoch && want.Floor == row.Floor { // Lowering either could admit a stale call.
			findings.Propose(f, "rewrite the fence row from the arbiter's record", map[string]any{"do": "fence", "was": row, "want": want})
		}
	}
	return nil
}

func (s *stateScan) barrierRows(ctx context.Context, region string) error {
	a := s.audits[region]
	report := func(k messages.BranchKey, account, problem string, found ...rowdiff.Difference) *findings.Finding {
		if s.reported[[2]string{region, k.Gid + ":" + k.Branch}] {
			s.explained = append(s.explained, findings.Finding{Region: region, Account: account, Gid: k.Gid, Slot: slot.Of(k.Gid)})
			return &findings.Finding{}
		}
		f := s.report(region, account, "branch %s of %s in %s %s", k.Branch, k.Gid, region, problem)
		f.Gid, f.Branch, f.Slot = k.Gid, k.Branch, slot.Of(k.Gid)
		findings.SetDifferences(f, found...)
		return f
	}
	for i, k := range a.Malformed {
		var found []rowdiff.Difference
		if i < len(a.MalformedFields) {
			found = a.MalformedFields[i]
		}
		f := report(k, "", "has a barrier row with an invalid id, trans_type or reason, or only one of a cancel's two rows", found...)
		if f.Gid != "" && i < maxShownStates {
			s.nameAccount(ctx, f)
		}
	}
	var gids []string
	for _, k := range a.Unassigned {
		gids = append(gids, k.Gid)
	}
	for _, hold := range a.Untracked {
		gids = append(gids, hold.Gid)
	}
	if len(gids) == 0 {
		return nil
	}
	known, err := s.Known(ctx, s.rep, gids, "")
	if err != nil {
		return err
	}
	for _, k := range a.Unassigned {
		if known[k.Gid] == "" {
			report(k, "", "has barrier rows, but no region knows the transaction", rowdiff.Of("barrier.gid", k.Gid, "the gid of a known transaction"))
		}
	}
	for _, hold := range a.Untracked {
		if known[hold.Gid] == messages.KnownOpen {
			findings.Propose(report(messages.BranchKey{Gid: hold.Gid, Branch: hold.Branch}, hold.Account, "has a hold without the barrier rows that a cancel or a handover needs",
				rowdiff.Of("barrier (try row) and lockstep_touched", "missing or altered", "both rows of the hold")), "restore the hold's barrier rows", map[string]string{"do": "track", "gid": hold.Gid, "branch": hold.Branch, "account": hold.Account})
		}
	}
	return nil
}

// barrierRowsAreRight rechecks a finding about a branch's barrier rows, and is true for other findings. An audit lists a branch
// with a single row only while that row is recent, so its absence there proves nothing. If the rows cannot be read, the finding stays open.
func (r *Scanner) barrierRowsAreRight(ctx context.Context, f *findings.Finding) bool {
	if f.Class != findings.AmountAltered || f.Branch == "" || f.Account != "" {
		return true
	}
	got, err := r.InspectAt(ctx, nil, messages.Place{Region: f.Region, Participant: f.Participant}, []messages.BranchKey{{Gid: f.Gid, Branch: f.Branch}})
	if err != nil {
		return false
	}
	switch ops := got[0].Ops; {
	case len(ops) != 1:
		return true
	case ops["cancel"] != "", ops["try"] == "cancel":
		return false
	}
	known, err := r.Known(ctx, &Report{}, []string{f.Gid}, "")
	return err == nil && known[f.Gid] != ""
}

// nameAccount adds a branch's account to the text of a finding about its barrier rows, if the region's journal has the transaction.
// Finding.Account stays empty, because it is part of the id, and the account itself is intact.
func (s *stateScan) nameAccount(ctx context.Context, f *findings.Finding) {
	f.Facts = f.Text
	var row messages.RowAnswer
	var tx *messages.Finished
	err := s.Get(ctx, s.rep, f.Region, "/v1/drift/row?gid="+url.QueryEscape(f.Gid), &row)
	if err == nil && row.Row != nil && row.Row.Finish.Seq > 0 {
		tx, err = s.FinishedAt(ctx, f.Region, f.Gid, row.Row.FinishedAt)
	}
	if err != nil {
		f.Text += fmt.Sprintf("; its account could not be read from the journal: %.200s", err)
	}
	if tx == nil {
		return
	}
	for _, b := range tx.Branches {
		if account := s.Table.Account(b.URL, b.Account, b.Payload); b.ID == f.Branch && account != "" {
			f.Text += "; its account is " + account
		}
	}
}
