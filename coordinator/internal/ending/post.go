package ending

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/posting"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/registry"
)

// This file sends the missing confirm or cancel.

// reachTimeout leaves time for the rest of the request if a region is silent.
const reachTimeout = 3 * time.Second

// post posts a replicated branch in every region before it stores the new address. If a failover loses that address, the
// barrier rows then keep the wrong one from posting anything.
//
// An unchanged address needs only the homes: a region that is out posts the branch from the journal, like any other.
// Neither does a change between unregistered addresses need every region, because no region posts those from its journal.
func (r *run) post(ctx context.Context, chosen []int) error {
	s := r.state
	addresses, isChanged, needsEveryRegion := map[txn.BranchID]string{}, false, false
	for _, i := range chosen {
		b, address := &s.Branches[i], s.SecondURL(i)
		if s.Phase.Commit() {
			address = r.intendedConfirm(b, address)
		}
		if err := r.checkCorrection(i); err != nil {
			return err
		}
		addresses[b.ID] = cmp.Or(r.URL, address)
		if addresses[b.ID] != s.SecondURL(i) {
			isChanged = true
			needsEveryRegion = needsEveryRegion || slices.ContainsFunc([]string{addresses[b.ID], b.Try, b.Confirm, b.Cancel, b.Replaced}, r.mayBeRegistered)
		}
		if r.DryRun {
			r.note("would send the %s of branch %q to %s", s.SecondOp(i, s.Phase.Commit()), string(b.ID), addresses[b.ID])
		}
	}
	if isChanged {
		if err := r.RequireUpgraded(ctx, needsEveryRegion); err != nil {
			return err
		}
	}
	if err := r.reach(ctx, addresses, needsEveryRegion); err != nil || r.DryRun {
		return err
	}
	if !s.Phase.Finished() {
		if err := r.sendMissing(ctx, addresses, isChanged); err != nil {
			return err
		}
	}
	if len(r.voided()) > 0 {
		return r.refuse(txn.CodePhase, "it has a void branch; repeat the command with --void to complete its compensation")
	}
	if err := r.dropCompensation(ctx); err != nil {
		return err
	}
	return r.readBack(ctx, &r.state)
}

func (r *run) mayBeRegistered(address string) bool {
	return strings.HasPrefix(address, registry.Scheme) || r.participantOf(address) != nil
}

// reach asks every database that the command will need, before anything changes. Unless it needs every region, it skips
// the replicas of a region in which one does not answer.
func (r *run) reach(ctx context.Context, addresses map[txn.BranchID]string, needsEveryRegion bool) error {
	s := &r.state
	for i, b := range s.Branches {
		if s.IsVoid(i) || b.Two.Status == txn.OpSkipped {
			continue
		}
		records := homeOf(r.locate(s, b, b.Confirm), posting.Released)
		if s.Phase.Commit() {
			records = r.locate(s, b, cmp.Or(addresses[b.ID], b.Confirm))
		}
		for _, record := range records {
			limited, cancel := context.WithTimeout(ctx, reachTimeout)
			_, err := r.Runner.Inspect(limited, []posting.Record{record})
			cancel()
			switch {
			case err == nil:
			case record.Home || needsEveryRegion || ctx.Err() != nil:
				return fmt.Errorf("nothing was changed, because a database in %s does not answer: %w", record.Region, err)
			default:
				r.skipped[record.Region] = true
				r.note("skipped the replicas in %s, which get the transaction by replication: %v", record.Region, err)
			}
		}
	}
	return nil
}

// sendMissing stops the engine's calls only if they go to a wrong address.
func (r *run) sendMissing(ctx context.Context, addresses map[txn.BranchID]string, isChanged bool) error {
	if isChanged {
		if err := r.stop(ctx); err != nil {
			return err
		}
	}
	for _, b := range r.state.Branches {
		address, isChosen := addresses[b.ID]
		if !isChosen || !r.state.Phase.Commit() {
			continue
		}
		err := r.postEverywhere(ctx, r.locate(&r.state, b, address))
		if err != nil && r.state.Stopped {
			err = fmt.Errorf("%w. The transaction stays stopped", err)
		}
		if err != nil {
			return fmt.Errorf("%w; remove the cause and repeat the command, or use --void", err)
		}
	}
	if isChanged {
		return r.correct(ctx, addresses)
	}
	return r.retry(ctx)
}

// checkCorrection refuses an operator's URL that cannot be the branch's. Any host may answer 200, and that would end the
// transaction with the branch neither posted nor void.
func (r *run) checkCorrection(i int) error {
	if r.URL == "" || r.state.Mode != txn.ModeTCC || r.state.Branches[i].Message {
		return nil
	}
	b := &r.state.Branches[i]
	oppositeOp, opposite := protocol.OpConfirm, b.Confirm
	if r.state.Phase.Commit() {
		oppositeOp, opposite = protocol.OpCancel, b.Cancel
	}
	// The address alone proves nothing: the two may have been swapped, or one address may serve both.
	if path, _, _ := strings.Cut(r.URL, "?"); r.URL == opposite && strings.HasSuffix(path, "/"+oppositeOp) {
		return r.refuse(txn.CodeInvalid, "--url is the %s address of branch %q, which needs its %s", oppositeOp, string(b.ID), r.state.SecondOp(i, r.state.Phase.Commit()))
	}
	known := []string{b.Try} // The hold is where the try went.
	if b.Try == "" {
		known = []string{b.Confirm, b.Cancel}
	}
	var owners []string
	for _, address := range known {
		if p := r.participantOf(address); p != nil && p.EffectivePlacement() == registry.Replicated {
			owners = append(owners, p.Name)
		}
	}
	if target := r.participantOf(r.URL); len(owners) > 0 && (target == nil || !slices.Contains(owners, target.Name)) {
		return r.refuse(txn.CodeInvalid, "branch %q belongs to the replicated participant %s, so --url must start with %s%[2]s/", string(b.ID), owners[0], registry.Scheme)
	}
	return nil
}

// postEverywhere first makes the hold at the home, because an apply alone would post a debit without checking the funds.
func (r *run) postEverywhere(ctx context.Context, records []posting.Record) error {
	if len(records) > 0 && records[0].Apply != "" {
		if err := r.Runner.Run(ctx, homeOf(records, posting.Held), posting.Repair); err != nil {
			return err
		}
	}
	return r.Runner.Run(ctx, records, posting.Repair)
}

// readBack shows that every branch of a finished transaction has reached its goal, as far as its participant can be inspected.
// It posts a branch that a replica has not received yet.
func (r *run) readBack(ctx context.Context, s *txn.State) error {
	for i, b := range s.Branches {
		if s.IsVoid(i) || b.Two.Status == txn.OpSkipped {
			continue
		}
		var err error
		switch records := r.locate(s, b, b.Confirm); {
		case records == nil:
			r.note("branch %q of %q has acknowledged its %s; its participant cannot be inspected", string(b.ID), string(s.Gid), s.SecondOp(i, s.Phase.Commit()))
		case s.Phase.Commit():
			if err = r.requirePosted(ctx, records); err == nil {
				r.note("read back: branch %q of %q is posted in %s", string(b.ID), string(s.Gid), regionsOf(records))
			}
		default:
			if err = r.Runner.Verify(ctx, homeOf(records, posting.Released)); err == nil {
				r.note("read back: branch %q of %q is cancelled", string(b.ID), string(s.Gid))
			}
		}
		if err != nil {
			return fmt.Errorf("read back %q: %w", string(s.Gid), err)
		}
	}
	return nil
}

// requirePosted also compares each posting with its payload, because a wrong address may have posted another branch's effect.
func (r *run) requirePosted(ctx context.Context, records []posting.Record) error {
	if err := r.Runner.Run(ctx, records, posting.Repair); err != nil {
		return err
	}
	if err := r.Runner.Describe(ctx, records); err != nil {
		return err
	}
	evidence, err := r.Runner.Inspect(ctx, records)
	if err != nil {
		return err
	}
	for i := range records {
		record, books := &records[i], evidence[i].Found.Books
		if len(record.Effects) != 1 || books == nil || len(books.Entries) == 0 {
			continue
		}
		want := record.Effects[0]
		if !slices.ContainsFunc(books.Entries, func(e protocol.Effect) bool {
			return e.Account == want.Account && e.Amount == want.Amount && e.Debit == want.Debit
		}) {
			return fmt.Errorf("%s: it is posted, but %s; run lockstep drift run", record, books.Entries[0])
		}
	}
	return nil
}
