// Package repair carries out the repairs of findings and operators' decisions. It compares nothing.
package repair

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/mutant"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	sender "github.com/lockstep-tx/lockstep/region/posting"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/remote"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// Repairer carries out repairs and operators' decisions.
type Repairer struct {
	remote.Client
	Owners *slot.Map
	// Rescan returns the findings of an earlier period, so that those beyond the store's limit can be listed.
	Rescan func(ctx context.Context, from, to int64) ([]findings.Finding, error)
}

// order of repairs: records first, for decisions are read from them; then barriers, for nothing may be done again meanwhile; then the
// rows of books and what is missing in them, and only then counters, which are set from those; then calls.
var order = []findings.Class{findings.EventMissing, findings.TxMissing, findings.Overwritten, findings.StatusFlipped, findings.RecordAltered, findings.SettlementMissing, findings.RowMissing, findings.ConfirmTwice, findings.AppliedTwice, findings.UnitSwapped, findings.WrongAccount, findings.LegAltered,
	findings.EffectMissing, findings.CancelTwice, findings.AmountAltered, findings.Compensating, findings.LostConfirm, findings.LostCancel, findings.SetBack, findings.Unpublished, findings.Stale}

// Plan sorts the findings that have a repair into the order in which they are repaired.
func Plan(all []findings.Finding) []findings.Finding {
	var out []findings.Finding
	for _, c := range order {
		from := len(out)
		for _, f := range all {
			if f.Class == c && f.Status == findings.Open && f.Repair != "" && f.Rest == "" {
				out = append(out, f)
			}
		}
		switch c {
		case findings.EventMissing, findings.TxMissing, findings.Overwritten, findings.StatusFlipped, findings.RecordAltered:
			inChain(out[from:])
		}
	}
	besides(all, out)
	return append(out, findings.RoomFor(all)...)
}

// Apply repairs one finding and writes down what came of it. A repair can be repeated; one that is refused (ErrRefused) or failed
// leaves the finding open with the reason, and is an error. One that was found anew on the same facts and is refused again, or fails
// ever again, is quarantined: only a person can end it.
func (r *Repairer) Apply(ctx context.Context, a *arbiter.Arbiter, f *findings.Finding, at time.Time) error {
	if f.Rest != "" {
		if _, err := r.Next(ctx, a, f, at); err != nil {
			return fmt.Errorf("%s %s: %w", f.Class, f.ID, err)
		}
		return nil
	}
	outcome, err := r.Repair(ctx, f)
	if err != nil {
		f.Outcome = "not repaired: " + err.Error()
		switch {
		case RejectedValue(err) != "": // The same repair works once the team has changed its own tables, so it is not given up.
		case errors.Is(err, remote.ErrRefused):
			f.Refused++
		case errors.Is(err, remote.ErrFailed):
			f.Failed++
		}
		if findings.GivenUp(f) {
			f.Status = findings.Quarantined
		}
		return errors.Join(fmt.Errorf("%s %s: %w", f.Class, f.ID, err), findings.Put(ctx, f, a))
	}
	f.Status, f.RepairedMillis, f.Outcome, f.Refused, f.Failed = findings.Repaired, at.UnixMilli(), outcome, 0, 0
	return findings.PutRepaired(ctx, f, a)
}

func (r *Repairer) Repair(ctx context.Context, f *findings.Finding) (string, error) {
	if f.Repair == "" {
		return "", fmt.Errorf("the finding has no automatic repair and needs manual review")
	}
	if findings.Decided(f) != "" || findings.OfUndriven(f) {
		return r.driveOn(ctx, f)
	}
	switch f.Class {
	case findings.EventMissing, findings.TxMissing, findings.Overwritten, findings.StatusFlipped, findings.RecordAltered:
		return r.restore(ctx, f)
	case findings.SettlementMissing:
		return r.copySettlement(ctx, f)
	case findings.AmountAltered:
		return r.mendAccount(ctx, f)
	case findings.Compensating, findings.CancelTwice, findings.ConfirmTwice, findings.AppliedTwice, findings.LegAltered, findings.WrongAccount, findings.UnitSwapped:
		return r.atParticipant(ctx, f, protocol.Mend)
	case findings.EffectMissing:
		if findings.IsMend(f.Evidence) {
			return r.atParticipant(ctx, f, protocol.Mend)
		}
		return r.atParticipant(ctx, f, protocol.Restore)
	case findings.RowMissing:
		return r.atParticipant(ctx, f, protocol.Restore)
	case findings.LostConfirm, findings.LostCancel, findings.SetBack:
		return r.resend(ctx, f)
	case findings.Unpublished:
		raw, err := r.Post(ctx, f.Region, "/v1/drift/publish", f.Evidence)
		return strings.TrimSpace(string(raw)), err
	case findings.Stale:
		var e findings.Resume
		if err := json.Unmarshal(f.Evidence, &e); err != nil {
			return "", fmt.Errorf("the finding's evidence: %w", err)
		}
		raw, err := r.Post(ctx, f.Region, fmt.Sprintf("/v1/region/unstop?origin=%s&slot=%d", url.QueryEscape(e.Origin), e.Slot), nil)
		return strings.TrimSpace(string(raw)), err
	case findings.PhantomHold:
		if mutant.On(mutant.GuessesAmbiguous) {
			return r.end(ctx, f, findings.Cancel)
		}
	case findings.BothApplied, findings.PhantomEntry, findings.NeverTried, findings.ChainsDiffer, findings.Invariant, findings.Unreplicated, findings.NotCompared:
	}
	return "", fmt.Errorf("a finding of class %s has no automatic repair and needs manual review", f.Class)
}

// atParticipant has a participant repair what is its own, under the fence rows of the transaction's and the account's slots at
// the epochs that this reconciler knows: one that is behind is refused.
func (r *Repairer) atParticipant(ctx context.Context, f *findings.Finding, path string) (string, error) {
	endpoint := r.Participants(f.Region)[f.Participant]
	if endpoint == "" {
		return "", fmt.Errorf("participant %s has no endpoint in %s", f.Participant, f.Region)
	}
	raw, _, err := r.Call(ctx, nil, http.MethodPost, endpoint+path, f.Evidence, remote.FenceHeaders(r.Owners, f.Gid, f.Account))
	return strings.TrimSpace(string(raw)), err
}

// stillCommitted reads the record again: no epoch refuses an apply, and a forced failover may have cut the decision since it was found.
func (r *Repairer) stillCommitted(ctx context.Context, f *findings.Finding) (begunAt int64, _ error) {
	row, err := r.Row(ctx, nil, f.Region, f.Gid)
	if err != nil {
		return 0, err
	}
	if row.Row == nil || !row.Row.Phase.Commit() {
		return 0, fmt.Errorf("%w: %s has no commit of %q any more; run the reconciliation again", remote.ErrRefused, f.Region, f.Gid)
	}
	return row.Row.BegunAt, nil
}

// resend makes the call that was lost, at the participant of the region where it was: the barrier takes it once.
func (r *Repairer) resend(ctx context.Context, f *findings.Finding) (string, error) {
	var e findings.Resend
	if err := json.Unmarshal(f.Evidence, &e); err != nil {
		return "", fmt.Errorf("the finding's evidence: %w", err)
	}
	record := r.recordOf(f, e.Path, e.AccountSlot)
	record.Branch.Payload = e.Payload
	if record.Branch.Cancel == "" {
		return "", fmt.Errorf("the branch's confirm %q does not end in /confirm: send it by hand", e.Path)
	}
	outcome := "posted, and read back"
	if e.Commit {
		begunAt, err := r.stillCommitted(ctx, f)
		if err != nil {
			return "", err
		}
		record.Tx.BegunAt = begunAt
		record.Apply = protocol.Sibling(record.Branch.Confirm, protocol.OpConfirm, protocol.OpApply)
	} else {
		if home := r.Owners[e.AccountSlot]; home.Region != f.Region {
			return "", fmt.Errorf("%w: the account's home is %s by now, and a copy holds nothing; run the reconciliation again", remote.ErrRefused, home.Region)
		}
		record.Goal, outcome = sender.Released, "cancelled, and read back"
	}
	err := r.runner().Run(ctx, []sender.Record{record}, sender.Repair)
	if sender.ReasonOf(err) == sender.Cleaned && f.Status == findings.Quarantined { // An operator has decided that it is missing.
		if err = r.runner().Send(ctx, record, sender.Repair); err == nil {
			err = r.runner().Verify(ctx, []sender.Record{record})
		}
	}
	if err != nil {
		return "", repairError(err)
	}
	return outcome, nil
}

// recordOf returns the record of a finding's branch, whose confirm is at path. A finding is stored in the arbiter,
// so it has none of the client's headers, which may be credentials.
func (r *Repairer) recordOf(f *findings.Finding, path string, accountSlot int) sender.Record {
	endpoint := r.Participants(f.Region)[f.Participant]
	b := &txn.Branch{ID: txn.BranchID(f.Branch), Confirm: endpoint + path, Cancel: protocol.Sibling(endpoint+path, protocol.OpConfirm, protocol.OpCancel)}
	record := sender.Routed(&txn.State{Gid: txn.Gid(f.Gid), Mode: txn.ModeTCC}, b, sender.Posted, r.Owners[slot.Of(f.Gid)].Epoch)
	record.Participant, record.Region, record.Endpoint = f.Participant, f.Region, endpoint
	record.AccountSlot, record.AccountEpoch = accountSlot, uint64(r.Owners[accountSlot].Epoch)
	return record
}

func (r *Repairer) runner() sender.Runner { return sender.Runner{HTTP: r.HTTPFor("")} }

// repairError marks an error of the runner as a refusal or a failure, which count towards a finding's quarantine.
func repairError(err error) error {
	var kind error
	if status, answered := errors.AsType[*protocol.StatusError](err); answered {
		kind = remote.ErrorOfStatus(status.Code)
	} else if reason := sender.ReasonOf(err); reason != "" {
		kind = remote.ErrRefused
	}
	if kind == nil {
		return err
	}
	return fmt.Errorf("%w: %w", kind, err)
}

// RejectedValue returns the participant's remedy if a repair has failed with protocol.CauseRejectedValue, and otherwise "".
func RejectedValue(err error) string {
	answer, isAnswer := errors.AsType[*protocol.StatusError](err)
	if !isAnswer {
		return ""
	}
	var body struct{ Message string }
	if json.Unmarshal(answer.Body, &body) != nil { // Another kind of participant has answered.
		return ""
	}
	_, remedy, _ := strings.Cut(body.Message, ": "+protocol.CauseRejectedValue+": ")
	return remedy
}

// inChain sorts findings of records into the order of their events: one that is restored must follow what is there.
func inChain(list []findings.Finding) {
	seq := func(f *findings.Finding) uint64 {
		var row engine.Row
		if json.Unmarshal(f.Evidence, &row) != nil {
			return 0
		}
		return row.Decision.Seq
	}
	slices.SortStableFunc(list, func(a, b findings.Finding) int {
		return cmp.Or(cmp.Compare(a.Slot, b.Slot), cmp.Compare(seq(&a), seq(&b)))
	})
}
