package replicated

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/outcome"
	"github.com/lockstep-tx/lockstep/region/plans"
	"github.com/lockstep-tx/lockstep/region/protocol"
)

// This file compares holds with the branches that their transactions have stored.
//
// A client that sends its own tries can give them any payload. A commit is safe only if each hold is the stored branch's,
// because the home confirms the hold, and the replicas post the stored payload.

// Confirmable serves package branch. It reads the homes and the holds from one snapshot, so a hold that moves is never reported as missing.
func (s *store) Confirmable(ctx context.Context, query protocol.CommitQuery, names []string) (answer protocol.CommitAnswer, err error) {
	wanted, invalid := make([]entry, len(names)), make([]error, len(names))
	keys, slots := make([]barrier.BranchKey, len(names)), make([]int, len(names))
	for i, b := range query.Branches {
		keys[i] = barrier.BranchKey{Gid: query.Gid, Branch: b.ID}
		wanted[i], invalid[i] = s.wantedEntry(names[i], keys[i], b.Payload)
		if invalid[i] == nil && s.strictTries {
			invalid[i] = s.CheckPayload(names[i], barrier.OpTry, b.Payload)
		}
		if invalid[i] == nil {
			invalid[i] = s.requireRoutedBy(wanted[i], b.Slot)
		}
		slots[i] = barrier.SlotOf(wanted[i].Account)
	}
	tx, err := s.dialect.BeginRead(ctx, s.barrier.DB())
	if err != nil {
		return answer, fmt.Errorf("begin to read the holds of %s: %w", query.Gid, err)
	}
	defer func() { err = errors.Join(err, tx.Rollback()) }()
	homes, err := s.barrier.AreHome(ctx, tx, append(slots, barrier.SlotOf(query.Gid))) // The list must not be empty.
	if err != nil {
		return answer, err
	}
	stored, whole := map[barrier.BranchKey]entry{}, []barrier.BranchKey{{Gid: query.Gid}}
	if err := s.readEntries(ctx, tx, whole, func(e entry) { stored[e.key()] = e }); err != nil {
		return answer, fmt.Errorf("read the holds of %s: %w", query.Gid, err)
	}
	outcomes, err := s.outcomesOf(ctx, tx, whole)
	if err != nil {
		return answer, err
	}
	addFolded(stored, outcomes)
	for i, b := range query.Branches {
		hold := stored[keys[i]]
		if hold.State == pending && outcomes[outcome.Key(keys[i])].Folded == outcome.FoldedPosted { // It was tried while the outcome was lost.
			hold.folded = true
		}
		report := judgeHold(hold, wanted[i], homes[slots[i]], b.Slot)
		if invalid[i] != nil {
			report = protocol.HoldReport{Verdict: protocol.HoldMissing, Detail: invalid[i].Error(), Invalid: true}
		}
		answer.Branches = append(answer.Branches, report)
	}
	for _, k := range slices.SortedFunc(maps.Keys(stored), compareKeys) {
		if e := stored[k]; e.State == pending && !e.damaged {
			answer.Held = append(answer.Held, k.Branch)
		}
		if stored[k].State == posted {
			answer.AnyPosted = true
			answer.Posted = append(answer.Posted, k.Branch)
		}
		if query.Repeat && stored[k].damaged {
			return answer, fmt.Errorf("the entry of branch %s of %s %w", k.Branch, k.Gid, errDamaged)
		}
		if i := slices.Index(keys, k); query.Repeat && stored[k].State == posted && (i < 0 || s.isPostedOtherwise(stored[k], wanted[i])) {
			answer.Differing = append(answer.Differing, k.Branch)
		}
		if query.Describe && s.isRepeatable(stored[k]) {
			answer.Entries = append(answer.Entries, stored[k].described())
		}
	}
	return answer, nil
}

// isRepeatable reports whether a held or posted entry has a payload with which a confirm or an apply writes the same entry.
func (s *store) isRepeatable(e entry) bool {
	hasPayload := (e.State == pending || e.State == posted) && !e.damaged && !e.folded
	if !hasPayload {
		return false
	}
	again, err := s.wantedEntry(e.Handler, e.key(), []byte(e.Payload))
	return err == nil && e.isFor(again) && e.Payload == again.Payload
}

func (e entry) described() protocol.Entry {
	return protocol.Entry{ID: e.Branch, Name: e.Handler, Payload: []byte(e.Payload), Effect: protocol.Effect(e.Held), IsPosted: e.State == posted, ByClient: e.ByClient}
}

// isPostedOtherwise compares the effects, because a correct repeat may have another timestamp in its payload.
// A compacted posting has nothing left to compare.
func (s *store) isPostedOtherwise(stored, want entry) bool {
	if stored.folded {
		return false
	}
	was, wasErr := s.Changes(stored.Handler, []byte(stored.Payload))
	is, isErr := s.Changes(want.Handler, []byte(want.Payload))
	return !stored.isFor(want) || isPostedWithAnotherPlan(stored, want) || wasErr != nil || isErr != nil || !slices.Equal(was, is)
}

// wantedEntry returns the entry that a call with this payload would write.
func (s *store) wantedEntry(name string, k barrier.BranchKey, payload []byte) (entry, error) {
	h, err := s.handler(name)
	if err != nil {
		return entry{}, err
	}
	e := entry{Gid: k.Gid, Branch: k.Branch, Handler: name}
	e.Held, e.Payload, err = h.parse(payload)
	return e, err
}

// requireRoutedBy fails a branch that the coordinator routes by another slot than its account's. A handover of either slot would
// separate its confirm from its hold. A branch that names no account is routed by its gid, which only Table.StrictTries forbids.
func (s *store) requireRoutedBy(e entry, routedBy int) error {
	if routedBy == barrier.SlotOf(e.Account) || routedBy == barrier.SlotOf(e.Gid) && !s.strictTries {
		return nil
	}
	return fmt.Errorf("%w: its payload is for account %q, but it is routed by another; correct the branch's account, or the participant's --account-field", barrier.ErrInvalid, e.Account)
}

// judgeHold decides whether the confirm of want would succeed. routedBy is the slot that chooses where that confirm is sent.
func judgeHold(stored, want entry, isHome bool, routedBy int) protocol.HoldReport {
	report := func(verdict protocol.Verdict, format string, args ...any) protocol.HoldReport {
		return protocol.HoldReport{Verdict: verdict, Detail: fmt.Sprintf(format, args...)}
	}
	switch {
	case !isHome && routedBy != barrier.SlotOf(want.Account):
		return report(protocol.HoldMissing, "its payload is for account %q, but the branch is routed by another account", want.Account)
	case !isHome:
		return report(protocol.HoldUnknown, "the home of account %q is not here", want.Account)
	case stored.damaged:
		return report(protocol.HoldUnknown, "its entry %v", errDamaged)
	case stored.State == absent:
		return report(protocol.HoldMissing, "account %q has no hold for it; its try was not sent, or did not succeed", want.Account)
	case stored.State == voided:
		return report(protocol.HoldMissing, "its hold was cancelled")
	case stored.folded:
		return report(protocol.HoldMissing, "an earlier transaction with this gid has posted it")
	case !stored.isFor(want) || stored.Payload != want.Payload:
		return report(protocol.HoldMissing, "%s", triedOtherwise(stored))
	case stored.State == posted:
		return report(protocol.HoldPosted, "it was posted before")
	}
	return protocol.HoldReport{Verdict: protocol.HoldMatches}
}

// isFor reports whether two entries have the same branch name, account and amount.
func (e entry) isFor(want entry) bool { return e.Handler == want.Handler && e.Held == want.Held }

// triedOtherwise leaves out the payload, which may have personal data.
func triedOtherwise(stored entry) string {
	return fmt.Sprintf("it was tried with another payload or plan, as %s of %d at account %q", stored.Handler, stored.Amount, stored.Account)
}

// CheckRepeatedTry serves package branch.
func (s *store) CheckRepeatedTry(ctx context.Context, name string, k barrier.BranchKey, decoded any) error {
	h, err := s.handler(name)
	if err != nil {
		return err
	}
	want := entry{Gid: k.Gid, Branch: k.Branch, Handler: name}
	if want.Held, want.Payload, err = h.describe(decoded); err != nil {
		return err
	}
	found, err := s.readAnswered(ctx, k, "")
	if err != nil {
		return err
	}
	if err := s.requireSameHold(found.stored, want); err != nil || !found.stored.holdsOtherPayload(want) {
		return err
	}
	return s.inSnapshot(ctx, func(tx *sql.Tx) error { // The hold is read again, because it must match the account's state.
		hold, err := s.entry(ctx, tx, k, "")
		if err != nil {
			return err
		}
		records, err := s.readRecords(ctx, tx, []string{want.Account}, "")
		if err != nil {
			return err
		}
		if err := s.resolve(ctx, tx, records); err != nil {
			return err
		}
		stored := records[want.Account]
		if stored.err != nil {
			return stored.err
		}
		if !hold.holdsOtherPayload(want) {
			return fmt.Errorf("%w: branch %s of %s has just ended; repeat the call", barrier.ErrOngoing, k.Branch, k.Gid)
		}
		return s.detached(tx, want.Account, stored.record).requireCovered(hold, want)
	})
}

// holdsOtherPayload reports whether e is a hold for want's effect, with another payload.
func (e entry) holdsOtherPayload(want entry) bool {
	return e.State == pending && !e.damaged && e.isFor(want) && e.Payload != want.Payload
}

// requireCoveringHold fails a repeated try unless its confirm could be posted on the stored hold.
func (b *batch) requireCoveringHold(stored, want entry) error {
	if err := b.store.requireSameHold(stored, want); err != nil || !stored.holdsOtherPayload(want) {
		return err
	}
	if err := b.failures[want.Account]; err != nil {
		return err
	}
	return b.accounts[want.Account].requireCovered(stored, want)
}

// requireCovered checks a try whose payload would replace its hold's at the confirm, when it is too late to refuse it.
func (a *account) requireCovered(hold, want entry) (err error) {
	defer func() { // CheckRepeatedTry runs outside the executor, where a panic would end the process.
		if cause := recover(); cause != nil {
			err = fmt.Errorf("branch %q: panic: %v", hold.Handler, cause)
		}
	}()
	h, err := a.store.handler(hold.Handler)
	if err != nil {
		return err
	}
	released, isReserved, err := a.reservesSame(hold, want)
	if err != nil {
		return err
	}
	if !isReserved || h.check(released, want.Payload) != nil {
		return errTriedOtherwise(hold)
	}
	return nil
}

// requireSameHold fails a try whose branch is held or posted for another request. Its success would lead to a commit that cannot be confirmed.
// The error is no refusal, because a failed region may have committed that other request.
func (s *store) requireSameHold(stored, want entry) error {
	isPlanned := plans.Has([]byte(want.Payload))
	movesOtherAmounts := stored.State == pending && stored.Payload != want.Payload && s.isPostedOtherwise(stored, want)
	mustBeExact := stored.State == pending && (s.strictTries || isPlanned || movesOtherAmounts)
	isComparable := stored.State == pending || stored.State == posted && !stored.folded && !isPlanned // See requirePostedPlan.
	if !isComparable || stored.damaged || stored.isFor(want) && (!mustBeExact || stored.Payload == want.Payload) {
		return nil
	}
	return errTriedOtherwise(stored)
}

func errTriedOtherwise(stored entry) error {
	return fmt.Errorf("%w: branch %s of %s: %s", barrier.ErrInvalid, stored.Branch, stored.Gid, triedOtherwise(stored))
}

// requireUncommitted refuses a client's new hold for a transaction that has posted a branch here. No confirm would ever follow,
// and a failover that rebuilds the transaction from its holds would take this one for a part of it.
// Under an at-risk policy, the try may repeat one whose hold the failover has lost.
func (b *batch) requireUncommitted(call *barrier.Call) error {
	if !call.HasReplicas() || call.Fence.Given() || call.Apply || call.Policy().Risk != "" {
		return nil
	}
	for k, e := range b.entries {
		if k.Gid == call.Gid && e.State == posted && !e.damaged {
			return fmt.Errorf("%w: transaction %s is already committed without branch %s", barrier.ErrInvalid, call.Gid, call.BranchID)
		}
	}
	return nil
}

// releaseStrayHold lets a cancel or an apply end a hold that a client has made for another account under the same branch id.
// The transaction's record has no such branch, so nothing else would release the hold, and it would block the apply permanently.
func (b *batch) releaseStrayHold(ctx context.Context, call *barrier.Call, want entry) (isCancelled bool, _ error) {
	stray := b.entries[want.key()]
	isApply := call.Op == barrier.OpConfirm && call.Apply && b.failures[want.Account] == nil
	if stray.State != pending || stray.damaged || stray.Account == want.Account || !isApply && call.Op != barrier.OpCancel {
		return false, nil
	}
	if _, isLoaded := b.accounts[stray.Account]; !isLoaded {
		if err := b.load(ctx, []string{stray.Account}, false); err != nil {
			return false, databaseError{err}
		}
	}
	if err := b.failures[stray.Account]; err != nil {
		return false, err
	}
	if isApply {
		return false, b.change(stray.Account, func(a *account) error { return a.move(stray, absent) })
	}
	return true, b.change(stray.Account, func(a *account) error { return a.move(stray, voided) })
}
