package replicated

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"log/slog"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/repeat"
	"github.com/lockstep-tx/lockstep/participants/internal/statediff"
	"github.com/lockstep-tx/lockstep/participants/mutant"
	"github.com/lockstep-tx/lockstep/region/plans"
)

// try serves a try, and a hold that is recreated after a failover.
func (a *account) try(ctx context.Context, q *inquiry) error {
	call, e := q.call, q.want
	e.hold = holdMark(call)
	e.ByClient = !call.Fence.Given() && !call.Apply
	stored := a.entries[e.key()]
	if stored.damaged || a.row == "" {
		return fmt.Errorf("account %q %w", a.id, errDamaged)
	}
	verdict, err := a.decide(ctx, q)
	if err != nil {
		return err
	}
	switch verdict {
	case repeat.Proceed:
		return a.reserve(ctx, call, e)
	case repeat.Cancelled:
		return fmt.Errorf("%w: the branch was already cancelled", barrier.ErrRefused)
	case repeat.RestoreHold:
		a.putEntry(e, pending)
		return nil
	case repeat.RestoreEntry:
		return a.restoreEntry(ctx, verdict, entry{}, e)
	case repeat.AlreadyHeld, repeat.AlreadyPosted:
		return a.repeatTry(ctx, call, stored, e)
	}
	return errUnexpected(verdict, e)
}

// repeatTry acknowledges the try of a branch that is held or posted, unless it is another request.
func (a *account) repeatTry(ctx context.Context, call *barrier.Call, stored, e entry) error {
	if stored.folded && !call.Apply {
		return a.repeatFolded(ctx, e)
	}
	if err := a.requireCoveringHold(stored, e); err != nil && !call.Apply {
		return err
	}
	return a.requirePostedPlan(ctx, call, stored, e)
}

// reserve makes the hold of a branch that is new to the account, if every check allows it.
func (a *account) reserve(ctx context.Context, call *barrier.Call, e entry) error {
	if err := a.requireUncommitted(call); err != nil {
		return err
	}
	if err := a.requireVerified(ctx); err != nil {
		return err
	}
	if err := a.checkRouting(ctx, call); err != nil {
		return err
	}
	if call.HasReplicas() && call.Account.Given() {
		if err := a.store.requireRoutedBy(e, call.Account.Slot); err != nil {
			return err
		}
	}
	if err := a.checkComplete(call); err != nil {
		return err
	}
	if err := a.checkOpen(ctx, call, e); err != nil {
		return err
	}
	if err := a.checkPolicy(call.Policy(), &e); err != nil {
		return err
	}
	if err := a.checkBranch(call, e); err != nil {
		return err
	}
	if err := a.admit(ctx, call, e); err != nil {
		return err
	}
	return a.move(e, pending)
}

// repeatFolded answers a try of a posted branch that is folded. While its barrier row exists, so does the coordinator's outcome,
// and the try is a repeat. Later it may be another request under the same gid, whose other branches must not commit alone.
func (a *account) repeatFolded(ctx context.Context, e entry) error {
	ops, err := a.store.barrier.OpsIn(ctx, a.tx, e.key())
	if err != nil {
		return databaseError{fmt.Errorf("read the barrier rows of branch %s of %s: %w", e.Branch, e.Gid, err)}
	}
	if ops[barrier.OpConfirm] == "" {
		return fmt.Errorf("%w: %w: this branch was confirmed before, and its details have expired; it was not run again", barrier.ErrRefused, barrier.Cause("already_committed"))
	}
	return nil
}

// checkRouting stops a try that reached a replica because the coordinator routed it by another slot than the account's.
// It also stops a client's own try, which has no epoch, in a region that may have been failed over while it was down.
func (a *account) checkRouting(ctx context.Context, call *barrier.Call) error {
	if call.Apply {
		return nil
	}
	home, confirmed, err := a.isHome(ctx, call)
	if err == nil && !confirmed {
		err = fmt.Errorf("%w: no coordinator has confirmed the home of account %q since this process started; repeat the call", barrier.ErrMoved, a.id)
	}
	if err == nil && !home {
		err = fmt.Errorf("%w: this region has only a replica of account %q; register the participant with the correct --account-field", barrier.ErrInvalid, a.id)
	}
	return err
}

// isHome is barrier.IsHome for this account.
func (a *account) isHome(ctx context.Context, call *barrier.Call) (home, confirmed bool, err error) {
	if home, confirmed, err = a.store.barrier.IsHomeFor(ctx, a.tx, call, barrier.SlotOf(a.id)); err != nil {
		return false, false, databaseError{err}
	}
	return home, confirmed, nil
}

// checkComplete defers a try under Table.RequireComplete. A refusal could abort the retry of a committed transaction.
func (a *account) checkComplete(call *barrier.Call) error {
	if !call.Apply && a.incomplete[a.id] {
		return fmt.Errorf("%w: account_blocked: account %q is incomplete in this region; see lockstep region status", barrier.ErrOngoing, a.id)
	}
	return nil
}

const errAtRisk = barrier.Cause(barrier.CauseAccountAtRisk)

// checkPolicy enforces the at-risk policy and counts a debit against its cap.
func (a *account) checkPolicy(p barrier.Policy, e *entry) error {
	switch {
	case e.Debit && p.Risk == barrier.RiskBlock:
		return fmt.Errorf("%w: %w: debits of %q are blocked until its failed region is recovered", barrier.ErrRefused, errAtRisk, a.id)
	case e.Debit && p.Risk == barrier.RiskLimit:
		if a.RiskEpoch != p.Since {
			a.RiskEpoch, a.RiskUsed = p.Since, 0
		}
		if e.Amount > p.Cap-a.RiskUsed && (e.Amount > p.Cap || !mutant.On(mutant.CapForgetsDebits)) {
			return fmt.Errorf("%w: %w: %q has used %d of its cap of %d since the failover", barrier.ErrRefused, errAtRisk, a.id, a.RiskUsed, p.Cap)
		}
		a.RiskUsed += e.Amount
		e.RiskEpoch = p.Since
	}
	return nil
}

// checkBranch runs the author's Check on both the record and the row, so that an altered balance cannot be spent.
func (a *account) checkBranch(call *barrier.Call, e entry) error {
	h, err := a.store.handler(e.Handler)
	if err != nil {
		return err
	}
	if h.requiresGlobal() && !call.Global && !call.Apply {
		return fmt.Errorf("%w: branch %q requires a transaction with global durability", barrier.ErrRefused, e.Handler)
	}
	if a.row != a.Current {
		if err := cmp.Or(h.check(a.Current, e.Payload), h.check(a.row, e.Payload)); err != nil {
			return err
		}
	}
	undone, err := h.rehearse(a.values, a.Current, e.Payload)
	if err == nil && undone != a.Current { // Check may have changed the state that it was given.
		undone, err = h.run(nil, a.Current, e.Payload, barrier.OpTry, barrier.OpCancel)
	}
	if err == nil && undone != a.Current {
		err = fmt.Errorf("branch %q: Cancel does not undo Try: account %q, %s", e.Handler, a.id, statediff.Describe(a.Current, "before Try", undone, "after Cancel"))
	}
	if err != nil {
		return err
	}
	return a.checkReserves(call, h, e)
}

// checkReserves applies Table.RequireReservations.
func (a *account) checkReserves(call *barrier.Call, h handler, e entry) error {
	if !e.Debit || e.Amount == 0 || call.Apply {
		return nil
	}
	if _, wasChecked := a.store.reserving.LoadOrStore(e.Handler, true); wasChecked && !a.store.requireReservations {
		return nil
	}
	tried, err := h.run(a.values, a.Current, e.Payload, barrier.OpTry)
	switch {
	case err != nil || tried != a.Current:
		return err
	case a.store.requireReservations:
		return fmt.Errorf("%w: branch %q debits %d from account %q, but its Try reserves nothing", barrier.ErrInvalid, e.Handler, e.Amount, a.id)
	}
	slog.Warn("a debit's Try reserves nothing, so concurrent transactions can spend the same funds. Set Table.RequireReservations to fail such tries", "branch", e.Handler)
	return nil
}

// find returns the stored entry for the call e. If the row is missing or damaged it returns e, which is pending if the
// record proves that its hold exists, and absent otherwise. The batch must have loaded the entry.
func (a *account) find(ctx context.Context, e entry) (entry, error) {
	stored := a.entries[e.key()]
	if stored.folded && stored.State == posted {
		e.State = posted
		return e, nil
	}
	if stored.State != absent && !stored.damaged && !stored.folded { // A settlement cannot reopen a folded cancel.
		stored.BegunBy = e.BegunBy
		return stored, nil
	}
	e.State, e.damaged = absent, stored.damaged
	if a.Pending == 0 || a.holdsIntact {
		return e, nil
	}
	gap, err := a.gap(ctx, pending)
	if gap == e.fingerprint() {
		e.State = pending
	}
	a.holdsIntact = gap == 0
	return e, err
}

// confirm serves a confirm and an apply. Only an apply may post without a hold.
func (a *account) confirm(ctx context.Context, q *inquiry) error {
	call, want := q.call, q.want
	found, err := a.findHold(ctx, q)
	if err != nil {
		return err
	}
	if err := a.requirePostedPlan(ctx, call, found, want); err != nil {
		return err
	}
	if found.Account != want.Account {
		return errDiffersFromTry(found)
	}
	verdict, err := a.decide(ctx, q)
	if err != nil {
		return err
	}
	postsHold := verdict == repeat.Proceed && found.State == pending
	hasOtherPlan := found.Payload != want.Payload && found.Handler == want.Handler && plans.Has([]byte(want.Payload))
	// The hold may be that of another attempt under the same gid, which a failover has cut off. Every other region posts the record.
	hasOtherPayload := found.isFor(want) && found.Payload != want.Payload
	isAlteredRepeat := call.Apply && !found.isFor(want) || hasOtherPayload && (call.Apply || call.HasReplicas())
	switch {
	case verdict == repeat.RestoreEntry, verdict == repeat.RestoreUnproven:
		return a.restoreEntry(ctx, verdict, found, want)
	case postsHold && (hasOtherPlan || isAlteredRepeat):
		return a.replaceHold(ctx, call, found, want)
	case found.Held != want.Held, found.Handler != want.Handler:
		return errDiffersFromTry(found)
	}
	hasReadHistory := q.facts.History.Source != repeat.NotRead
	if verdict == repeat.Proceed && !postsHold && hasReadHistory { // A replica gets no try, which would let it resume.
		if err := a.reverify(ctx); err != nil {
			return err
		}
	}
	return a.post(verdict, found)
}

// post carries out the verdict on a posting, unless it restores an entry.
func (a *account) post(verdict repeat.Verdict, found entry) error {
	switch verdict {
	case repeat.Proceed:
		return a.move(found, posted)
	case repeat.AlreadyPosted:
		return nil
	case repeat.Cancelled, repeat.NotTried:
		return errCannotEnd(found)
	}
	return errUnexpected(verdict, found)
}

func errDiffersFromTry(stored entry) error {
	return fmt.Errorf("%w: the confirm differs from its try, which was %s %s", barrier.ErrInvalid, stored.Handler, stored.Payload)
}

func (a *account) cancel(ctx context.Context, want entry) error {
	e, err := a.find(ctx, want)
	switch {
	case err != nil:
		return err
	case e.State == absent: // For example, the hold was released when the slot left this region.
		if err := a.requireHoldsIntact(ctx); err != nil {
			return err
		}
		a.putEntry(e, voided)
		a.hasNewCancel = true
		return nil
	}
	return a.void(e)
}

// void releases a hold. A repeat changes nothing.
func (a *account) void(e entry) error {
	switch e.State {
	case voided:
		return nil
	case pending:
		return a.move(e, voided)
	}
	return errCannotEnd(e)
}

// errCannotEnd is the error for a branch that has no hold, or has ended the other way.
func errCannotEnd(e entry) error {
	if e.State == absent {
		return fmt.Errorf("%w: branch %s of %s has no hold", barrier.ErrNotTried, e.Branch, e.Gid)
	}
	return fmt.Errorf("%w: branch %s of %s is already %s", barrier.ErrContradiction, e.Branch, e.Gid, e.State)
}

// Settle implements branch.Settler.
func (s *store) Settle(ctx context.Context, tx *sql.Tx, gid, branchID, op string) error {
	e, err := s.entry(ctx, tx, barrier.BranchKey{Gid: gid, Branch: branchID}, s.forUpdate())
	switch {
	case err != nil:
		return err
	case e.damaged:
		return fmt.Errorf("the entry of branch %s of %s %w", branchID, gid, errDamaged)
	case e.State == absent:
		return fmt.Errorf("%w: branch %s of %s has no hold", barrier.ErrNotTried, branchID, gid)
	}
	return s.update(ctx, tx, e.Account, func(a *account) error {
		if op != barrier.OpConfirm {
			return a.void(e)
		}
		return a.settle(ctx, e)
	})
}

// settle posts a stored entry.
func (a *account) settle(ctx context.Context, stored entry) error {
	a.entries[stored.key()] = stored
	q := a.inquire(repeat.Settlement(), nil, stored)
	defer a.returnSets()
	if err := a.readFacts(ctx, []*inquiry{q}, nil); err != nil || q.deferral != nil {
		return cmp.Or(err, q.deferral)
	}
	verdict, err := a.decide(ctx, q)
	if err != nil {
		return err
	}
	if verdict == repeat.RestoreEntry {
		return a.restoreEntry(ctx, verdict, stored, stored)
	}
	return a.post(verdict, stored)
}
