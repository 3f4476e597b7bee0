package ending

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/posting"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file voids the missing call. A branch is never both posted and compensated, because:
//  1. Its home cancels it first. The barrier admits either that cancel or a confirm in flight.
//  2. The void is stored in the transaction's end. Every sender reads the address from the record, and finds none.
//  3. Until every region has that end, a failover can still post the branch. The compensation therefore waits for all regions,
//     and then for an inspection of each.

// voided returns the indexes of the void branches.
func (r *run) voided() (indexes []int) {
	for i := range r.state.Branches {
		if r.state.IsVoid(i) {
			indexes = append(indexes, i)
		}
	}
	return indexes
}

// recordsOf locates a branch that is void, or is about to be.
func (r *run) recordsOf(i int) []posting.Record {
	b := r.state.Branches[i]
	if !r.state.Phase.Commit() {
		return nil
	}
	if r.state.IsVoid(i) {
		b.Confirm = b.Replaced
	}
	return r.locate(&r.state, b, r.intendedConfirm(&b, b.Confirm))
}

// offsetsOriginal reports whether the compensation is for a lost commit whose gid an aborted repeat has taken.
// It fails while the failed region may still return that commit, which would then be both completed and compensated.
func (r *run) offsetsOriginal(ctx context.Context) (bool, error) {
	if r.Compensation == nil || r.IsAlteredRepeat == nil || r.state.Mode != txn.ModeTCC || r.state.Phase.Commit() {
		return false, nil
	}
	isAltered, err := r.IsAlteredRepeat(ctx, &r.state)
	if isAltered && r.Deployment.Owners[slot.Of(string(r.state.Gid))].MayLackCommits() {
		return false, r.refuse(txn.CodePhase, "a failed region may still return the request that it has committed under this gid, so nothing was compensated; recover or abandon that region first")
	}
	return isAltered, err
}

// voidSaga aborts a saga if it is undecided. It voids only compensations that fail, and those only with Unverified.
func (r *run) voidSaga(ctx context.Context) error {
	if !r.state.Phase.Decided() {
		if err := r.RequireUpgraded(ctx, r.Unverified); err != nil {
			return err
		}
		if r.DryRun {
			r.note("would abort the saga, and compensate each step that may have run")
			return nil
		}
		if err := r.abortSaga(ctx); err != nil {
			return err
		}
	}
	chosen, err := r.choose()
	switch {
	case err != nil:
		return err
	case len(r.voided()) > 0 && r.state.Phase.Finished(), len(chosen) > 0 && r.Unverified, r.state.Phase.Finished() && r.Compensation != nil:
		return r.void(ctx, chosen)
	}
	if err := r.requireEnded(ctx); err != nil {
		return r.refuse(txn.CodePhase, "the saga is aborted, but %v. Correct a compensation with --post --branch ID --url URL. "+
			"If its step has not run, or you have undone it, add --branch ID --unverified", err)
	}
	return r.readBack(ctx, &r.state)
}

func (r *run) abortSaga(ctx context.Context) error {
	before := r.state.Branches
	if err := r.stop(ctx); err != nil {
		return err
	}
	if err := r.send(ctx, txn.Correct{}, engine.WantPass); err != nil {
		return fmt.Errorf("abort the saga: %w", err)
	}
	if r.state.Phase.Commit() {
		return r.refuse(txn.CodePhase, "its steps have succeeded meanwhile, and it is committed")
	}
	if !r.state.Phase.Decided() {
		return r.refuse(txn.CodePhase, "the saga is not aborted, and may still commit; if it is in doubt, use lockstep tx resolve, and otherwise repeat the command")
	}
	r.note("aborted the saga")
	for i, b := range r.state.Branches {
		if r.Unverified && b.Two.Status == txn.OpPending && b.One.Status == txn.OpDone && before[i].One.Status != txn.OpDone {
			return r.refuse(txn.CodePhase, "the saga is aborted, but step %q has succeeded meanwhile, so nothing was voided; check it again", string(b.ID))
		}
	}
	return nil
}

func (r *run) void(ctx context.Context, chosen []int) error {
	void := append(r.voided(), chosen...)
	if offsets, err := r.offsetsOriginal(ctx); err != nil {
		return err
	} else if len(void) == 0 && !offsets {
		return r.refuse(txn.CodePhase, "it has no pending call, and no void one; use --post to read it back")
	}
	for _, i := range chosen {
		switch b := &r.state.Branches[i]; {
		case b.Two.Status != txn.OpPending:
			return r.refuse(txn.CodePhase, "branch %q has no pending call, so it cannot be voided", string(b.ID))
		case r.recordsOf(i) == nil && !r.Unverified:
			return r.refuse(txn.CodePhase, "nothing can show whether the %s of branch %q has run. Check that at its participant, release what it holds, and then pass --unverified",
				r.state.SecondOp(i, r.state.Phase.Commit()), string(b.ID))
		}
	}
	if err := r.requireNoOtherCall(chosen); err != nil {
		return err
	}
	if err := r.RequireUpgraded(ctx, true); err != nil {
		return err
	}
	if err := r.requireUnposted(ctx, void); err != nil {
		return err
	}
	compensation, err := r.findCompensation(ctx, void)
	if err != nil || r.DryRun {
		r.preview(chosen, compensation)
		return err
	}
	if !r.state.Phase.Finished() {
		err = r.storeVoid(ctx, chosen, compensation)
	} else if compensation != nil { // Status must list it even if a later step fails, because it may replace a withdrawn one.
		err = r.reserveCompensation(ctx, compensation)
	}
	if err != nil {
		return err
	}
	if err := r.AwaitReplicated(ctx, r.state.Gid); err != nil {
		return fmt.Errorf("it has ended, but not every region has its end yet, so nothing is compensated; repeat the command: %w", err)
	}
	if err := r.requireUnposted(ctx, void); err != nil {
		return err
	}
	for _, i := range void {
		if records := r.recordsOf(i); records != nil {
			if err := r.unblock(ctx, records); err != nil {
				return err
			}
			r.note("read back: branch %q is void in every region's journal, and is not posted in %s", string(r.state.Branches[i].ID), regionsOf(records))
		} else {
			r.note("branch %q is void; its participant was not asked", string(r.state.Branches[i].ID))
		}
	}
	if err := r.readBack(ctx, &r.state); err != nil || compensation == nil {
		return err
	}
	return r.compensate(ctx, compensation)
}

// requireNoOtherCall refuses a void unless it ends its commit. A call that has not failed counts too, because it may only be deferred.
// The void reaches the other regions only with the transaction's end, so a failover would send the voided call after all.
func (r *run) requireNoOtherCall(chosen []int) error {
	if len(chosen) == 0 || r.state.Mode != txn.ModeTCC || !r.state.Phase.Commit() {
		return nil
	}
	for i := range r.state.Branches {
		b := &r.state.Branches[i]
		isPending := b.Two.Status == txn.OpPending && r.state.SecondURL(i) != ""
		if isPending && !slices.Contains(chosen, i) {
			return r.refuse(txn.CodePhase, "nothing was voided, because branch %q is pending too, and would keep the transaction open. "+
				"Let that call succeed first, with lockstep tx retry, or add it with another --branch", string(b.ID))
		}
	}
	return nil
}

// unblock frees an account that a failover has blocked because it lacked the void branch.
func (r *run) unblock(ctx context.Context, records []posting.Record) error {
	for i := range records {
		record := &records[i]
		if record.Apply == "" {
			continue
		}
		query := url.Values{"gid": {string(record.Tx.Gid)}, "branch": {string(record.Branch.ID)}}
		_, err := protocol.Client{HTTP: r.Runner.HTTP, Endpoint: record.Endpoint}.Do(ctx, http.MethodDelete, protocol.Blocks+"?"+query.Encode(), nil)
		if protocol.HasStatus(err, http.StatusNotFound, http.StatusMethodNotAllowed) {
			r.note("%s cannot unblock an account; if region status lists it as blocked, upgrade the participant and repeat the command", record.Participant)
		} else if err != nil {
			return fmt.Errorf("unblock the account of %s: %w", record, err)
		}
	}
	return nil
}

func (r *run) preview(chosen []int, c *compensation) {
	if !r.DryRun {
		return
	}
	for _, i := range chosen {
		r.note("would void branch %q", string(r.state.Branches[i].ID))
	}
	if c != nil {
		for _, b := range c.state.Branches {
			r.note("would compensate in %q: %s with %s", string(c.state.Gid), b.Confirm, b.Payload)
		}
	}
}

func (r *run) requireUnposted(ctx context.Context, void []int) error {
	for _, i := range void {
		records := r.recordsOf(i)
		evidence, err := r.Runner.Inspect(ctx, records)
		if err != nil {
			return fmt.Errorf("check that no region has posted it: %w", err)
		}
		for n := range records {
			switch found := evidence[n].Found; {
			case found == nil:
			case found.Posted() || found.Confirmed():
				return r.refuse(txn.CodePhase, "%s is posted, so it cannot be voided or compensated; use --post", &records[n])
			case found.Forgotten && !r.Unverified:
				return r.refuse(txn.CodePhase, "%s: %s. Check that at its participant, and then pass --unverified", &records[n], posting.Cleaned)
			}
		}
	}
	return nil
}

func (r *run) storeVoid(ctx context.Context, chosen []int, c *compensation) error {
	if err := r.stop(ctx); err != nil {
		return err
	}
	if c != nil {
		if err := r.reserveCompensation(ctx, c); err != nil {
			return err
		}
	}
	addresses := map[txn.BranchID]string{}
	for _, i := range chosen {
		addresses[r.state.Branches[i].ID] = ""
		if err := r.Runner.Run(ctx, homeOf(r.recordsOf(i), posting.Released), posting.Repair); err != nil {
			return fmt.Errorf("%w. The transaction stays stopped; repeat the command, or use --post", err)
		}
	}
	return r.correct(ctx, addresses)
}
