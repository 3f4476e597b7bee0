package compare

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
	"github.com/lockstep-tx/lockstep/region/rowdiff"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This section finds open holds whose transactions were decided and that nobody ends: the coordinators' store has lost the record (D14),
// or has one that contradicts the decision (D15), or the participant was set back to a time at which the hold was open. The
// journal has the decision in each case, and that is the authority.

// undriven names open holds of transactions that a journal knows as decided, and that no region drives or knows as ended.
func (r *Scanner) undriven(ctx context.Context, rep *Report, region, name string, page []findings.OpenHold, known map[string]string) error {
	for i := range page {
		h := &page[i]
		class, why := notDriven(known[h.Gid])
		owner := r.Owners[slot.Of(h.Gid)].Region
		if class == "" || !slices.Contains(r.Regions, owner) {
			continue // one that is left out is lost: whoever takes its slots drives what it had decided
		}
		row, err := r.Row(ctx, rep, owner, h.Gid)
		if err != nil {
			return fmt.Errorf("the decision of %q in %s: %w", h.Gid, owner, err)
		}
		if row.Row != nil {
			h.Decided = findings.DecisionName(row.Row.Phase.Commit())
		}
		f := h.Finding(class, region, name)
		f.Text = fmt.Sprintf("hold %s %s, open since %d, is of a transaction that nobody drives: %s, and by the journal of %s its decision is %s", h.ID, h.Effect, h.Since, why, owner, cmp.Or(h.Decided, "not known"))
		if row.Row != nil && row.Sound {
			f.Repair = putBack
		}
		rep.Findings = append(rep.Findings, *f)
	}
	return nil
}

// putBack is the repair of a transaction that nobody drives.
const putBack = "put the record back from the decision in the journal, which its chain proves, and drive it on"

// notDriven says why a decided transaction is driven by nobody; no class where it is driven, or was never decided.
func notDriven(known string) (class findings.Class, why string) {
	switch known {
	case messages.KnownDecided:
		return findings.TxMissing, "no region's store has its record"
	case messages.KnownUnreadable:
		return findings.StatusFlipped, "its record in the store cannot be read or contradicts it"
	}
	return "", ""
}

// branchesFound are a participant's branches that this run has findings of, by gid and branch.
func (rep *Report) branchesFound(region, participant string) map[[2]string]bool {
	found := map[[2]string]bool{}
	for i := range rep.Findings {
		if f := &rep.Findings[i]; f.Region == region && f.Participant == participant {
			found[[2]string{f.Gid, f.Branch}] = true
		}
	}
	return found
}

// leftOpen judges open holds of transactions that have ended before this look's window, as their own window would today: a
// participant that was set back since has them open again.
func (r *Scanner) leftOpen(ctx context.Context, rep *Report, region, name string, page []findings.OpenHold, known map[string]string) error {
	found := rep.branchesFound(region, name)
	for i := range page {
		h := &page[i]
		if known[h.Gid] != messages.KnownFinished || found[[2]string{h.Gid, h.Branch}] {
			continue
		}
		row, err := r.Row(ctx, rep, region, h.Gid)
		if err != nil {
			return fmt.Errorf("the record of %q in %s: %w", h.Gid, region, err)
		}
		if row.Row == nil || row.Row.Finish.Seq == 0 || row.Row.FinishedAt >= rep.horizon {
			continue // it is on its way here, or a later window's
		}
		f, kept, err := r.branchNow(ctx, rep, region, name, h.Gid, h.Branch, row.Row.FinishedAt)
		if err == nil && f == nil && kept {
			f, err = r.unnamed(ctx, rep, region, name, h, row.Row.FinishedAt)
		}
		if err != nil {
			return err
		}
		if !kept && len(row.Row.Closed) > 0 {
			continue // its record cannot be read: it is found and set right first
		}
		if !kept { // a person ends it
			h.Decided = findings.DecisionName(row.Row.Phase.Commit())
			f = h.Finding(findings.LostCancel, region, name)
			if row.Row.Phase.Commit() {
				f.Class = findings.LostConfirm
			}
			f.Text = fmt.Sprintf("hold %s %s, open since %d, is of a transaction that ended at %d (%s), of which only the outcome is still kept", h.ID, h.Effect, h.Since, row.Row.FinishedAt, h.Decided)
		}
		if f != nil {
			rep.Findings = append(rep.Findings, *f)
		}
	}
	return nil
}

// branchNow judges a branch of a transaction that ended at a time, in whatever window; nil where nothing is wrong or it is not applied
// yet. kept is false where only the outcome is still kept.
func (r *Scanner) branchNow(ctx context.Context, rep *Report, region, name, gid, branch string, at int64) (f *findings.Finding, kept bool, err error) {
	tx, err := r.FinishedAt(ctx, region, gid, at)
	if err != nil || tx == nil {
		return nil, false, err
	}
	a := r.branchOf(tx, name, branch)
	if a == nil || !tx.Applied {
		return nil, true, nil
	}
	part := []asked{*a}
	in, want, err := r.facts(ctx, rep, r.Participants(region)[name], part)
	if err != nil {
		return nil, true, err
	}
	if f = r.judge(region, name, a, &in[0], &want[0]); f == nil {
		return nil, true, nil
	}
	if stands, err := r.byRecord(ctx, rep, region, f); err != nil || !stands {
		return nil, true, err
	}
	f.Scan.At = at
	return f, true, nil
}

// branchOf is a participant's branch of a transaction; nil where the transaction does not have it.
func (r *Scanner) branchOf(tx *messages.Finished, name, branch string) *asked {
	for i := range tx.Branches {
		b := &tx.Branches[i]
		if p, rest := r.Table.SplitDatabase(b.URL, b.Account, b.Payload, tx.Slot); b.ID == branch && p != nil && p.Name == name {
			return &asked{tx, b, rest}
		}
	}
	return nil
}

// unnamed finds a hold of a branch that its transaction, which ended at a time, does not have: it was registered too late for the decision,
// or forged, and nobody ends it.
func (r *Scanner) unnamed(ctx context.Context, rep *Report, region, name string, h *findings.OpenHold, at int64) (*findings.Finding, error) {
	tx, err := r.FinishedAt(ctx, region, h.Gid, at)
	if err != nil || tx == nil || !tx.Applied || r.branchOf(tx, name, h.Branch) != nil {
		return nil, err
	}
	if altered, _, err := r.altered(ctx, rep, region, h.Gid); err != nil || altered {
		return nil, err
	}
	f := h.Finding(findings.PhantomHold, region, name)
	f.Text = fmt.Sprintf("hold %s %s, open since %d, is of branch %q, which its transaction does not have; that ended at %d", h.ID, h.Effect, h.Since, h.Branch, at)
	return f, nil
}

// This section finds decided transactions that nobody drives and that no open hold tells of: what is left of them is a message, or a branch at a
// participant whose books cannot be asked. The journal of the slot's owner has the decision, and no store the record (D14, D15).

// slotsAtOnce bounds the slots of one question: where a subscriber is gone for long, each may have thousands of transactions open.
const slotsAtOnce = 64

// FindUndriven asks each region for what nobody drives in its slots.
func (r *Scanner) FindUndriven(ctx context.Context, rep *Report) {
	r.PerRegion(rep, func(r *Scanner, rep *Report, region string) {
		if err := r.forgottenIn(ctx, rep, region); err != nil {
			rep.Skip("decided transactions of %s: %v", region, err)
		}
	})
}

// undrivenIn asks a region for what nobody drives in its slots, a few of them at a time.
func (r *Scanner) undrivenIn(ctx context.Context, rep *Report, region string) (all []string, err error) {
	var slots []int
	for n := range r.Owners {
		if r.Owners[n].Region == region {
			slots = append(slots, n)
		}
	}
	for part := range slices.Chunk(slots, slotsAtOnce) {
		var gids []string
		if err := r.Query(ctx, rep, region, "/v1/drift/forgotten", messages.DecidedQuestion{Slots: part, Before: rep.horizon}, &gids); err != nil {
			return nil, err
		}
		all = append(all, gids...)
	}
	return all, nil
}

// forgottenIn leaves out what a hold was found of: that finding drives it on.
func (r *Scanner) forgottenIn(ctx context.Context, rep *Report, region string) error {
	gids, err := r.undrivenIn(ctx, rep, region)
	if err != nil {
		return err
	}
	held := map[string]bool{}
	for i := range rep.Findings {
		if f := &rep.Findings[i]; findings.OfHold(f) {
			held[f.Gid] = true
		}
	}
	gids = slices.DeleteFunc(gids, func(gid string) bool { return held[gid] })
	for part := range slices.Chunk(gids, messages.KnownMax) {
		known, err := r.standing(ctx, rep, part, "", driven)
		if err != nil {
			return err
		}
		for _, gid := range part {
			if class, why := notDriven(known[gid]); class != "" {
				if err := r.forgot(ctx, rep, region, gid, class, why); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

func (r *Scanner) forgot(ctx context.Context, rep *Report, region, gid string, class findings.Class, why string) error {
	row, err := r.Row(ctx, rep, region, gid)
	if err != nil {
		return fmt.Errorf("the decision of %q: %w", gid, err)
	}
	if row.Row == nil || row.Row.Finish.Seq > 0 {
		return nil // it has ended meanwhile
	}
	decided := findings.DecisionName(row.Row.Phase.Commit())
	f := findings.Finding{Class: class, Region: region, Gid: gid, Slot: row.Row.Slot,
		Text: fmt.Sprintf("transaction %s was decided (%s) at %d, has not ended, and nobody drives it: %s", gid, decided, row.Row.DecidedAt, why)}
	findings.SetDifferences(&f, rowdiff.Of("record in etcd", why, "one that continues the "+decided))
	repair := ""
	if row.Sound {
		repair = putBack
	}
	findings.Propose(&f, repair, findings.Undriven{Undriven: decided})
	rep.Findings = append(rep.Findings, f)
	return nil
}
