package storerecovery

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	failover "github.com/lockstep-tx/lockstep/region/failover/recovery"
	"github.com/lockstep-tx/lockstep/region/place"
)

// This file replays transactions from their records.

const (
	journalPage = 500
	// inspectMax is the most branches that a participant inspects at once.
	inspectMax = 1000
	// clockMargin allows for the difference between a participant's clock and the coordinators'.
	clockMargin = time.Minute
)

// cancelAborted releases the holds that were open in the backup, and whose transactions have since aborted.
func (r *recovery) cancelAborted(ctx context.Context) error {
	var cancels []*replay
	for _, database := range r.databases {
		tries, err := place.Tries(ctx, r.Witness.Participants, database.Endpoints[r.Region], allSlots())
		if err != nil {
			return fmt.Errorf("list the open tries of %s: %w", database.Name, err)
		}
		for _, try := range tries {
			if try.State != failover.Tried {
				continue
			}
			tx, err := r.Journal.Get(ctx, try.Gid)
			switch {
			case err != nil:
				return err
			case tx == nil || tx.State.Phase != txn.PhaseAborted:
			case !tx.Trimmed:
				cancels = append(cancels, r.replaysOf(tx)...)
			case database.Can.Settle:
				try.Participant = database.Name
				b := failover.BranchOf(try)
				call := r.call(&tx.State, &b, txn.OpCancel)
				call.URL = b.Cancel
				cancels = append(cancels, &replay{tx: tx, branch: &b, calls: []*engine.Call{call}})
			}
		}
	}
	if left := r.play(cancels); len(left) > 0 {
		return fmt.Errorf("%d holds of aborted transactions were not released, such as the %s", len(left), left[0])
	}
	return nil
}

// replayJournal replays every finished transaction that the database lacks. noSource says why no other region supplies them.
func (r *recovery) replayJournal(ctx context.Context, noSource error) error {
	intact := r.identity.IntactMillis - clockMargin.Milliseconds()
	var missing []*replay
	var read, expired int
	for cursor := ""; ; {
		page, next, err := r.Journal.List(ctx, engine.Filter{Slot: -1, HideTestWrites: true}, cursor, journalPage, 0)
		if err != nil {
			return err
		}
		var replays []*replay
		relevant := false
		for _, tx := range page {
			recent := tx.State.FinishedAt >= intact
			relevant = relevant || recent || !tx.Trimmed
			switch {
			case tx.Trimmed && recent && tx.State.Phase.Commit():
				expired++
			case !tx.Trimmed && (tx.State.Phase.Commit() || tx.State.Mode == txn.ModeSaga):
				replays = append(replays, r.replaysOf(tx)...)
			}
		}
		if replays, err = r.notPosted(ctx, replays, intact); err != nil {
			return err
		}
		missing = append(missing, replays...)
		read += len(page)
		r.report(fmt.Sprintf("compared %d transactions of the journal", read))
		if cursor = next; next == "" || !relevant {
			break
		}
	}
	if expired > 0 {
		err := r.needConsent("the journal has dropped the payloads of %d commits that the database may lack (--keep-finished), and %w; restore a newer backup", expired, noSource)
		if err != nil {
			return err
		}
	}
	slices.SortStableFunc(missing, func(a, b *replay) int { return int(a.tx.State.DecidedAt - b.tx.State.DecidedAt) })
	return r.requireRestored(r.play(missing))
}

// notPosted drops the replays whose barrier rows the database has. It also drops those whose rows it has cleaned, which could run twice.
func (r *recovery) notPosted(ctx context.Context, all []*replay, intactMillis int64) (missing []*replay, _ error) {
	byEndpoint := map[string][]*replay{}
	for _, p := range all {
		byEndpoint[p.endpoint] = append(byEndpoint[p.endpoint], p)
	}
	for _, endpoint := range slices.Sorted(maps.Keys(byEndpoint)) {
		for some := range slices.Chunk(byEndpoint[endpoint], inspectMax) {
			keys := make([]map[string]string, len(some))
			for i, p := range some {
				keys[i] = map[string]string{"gid": string(p.tx.State.Gid), "branch": string(p.branch.ID)}
			}
			var found []struct {
				Ops       map[string]string
				Forgotten bool
			}
			if err := r.post(ctx, endpoint, "/lockstep/inspect", keys, &found); err != nil {
				return nil, fmt.Errorf("inspect %d branches: %w", len(keys), err)
			}
			if len(found) != len(some) {
				return nil, fmt.Errorf("the participant has inspected %d of %d branches", len(found), len(some))
			}
			for i, p := range some {
				cleaned := found[i].Forgotten && p.tx.State.FinishedAt < intactMillis
				if found[i].Ops[p.lastOp()] == "" && !cleaned {
					missing = append(missing, p)
				}
			}
		}
	}
	return missing, nil
}

// requireRestored asks for consent if the participant has refused some replays. Any other failure is repeated.
func (r *recovery) requireRestored(left []*replay) error {
	for _, p := range left {
		if p.answer.Outcome != txn.Refused && !r.acceptLoss.Load() {
			return fmt.Errorf("%d branches are not restored, such as the %s", len(left), p)
		}
	}
	for _, p := range left {
		if err := r.needConsent("the participant does not take the %s", p); err != nil {
			return fmt.Errorf("%d branches cannot be restored: %w", len(left), err)
		}
	}
	return nil
}

// replayOpen restores the holds and postings of open transactions. It runs last, so that a hold finds its account's whole balance.
func (r *recovery) replayOpen(records []*record.Tx) error {
	var all []*replay
	for _, tx := range records {
		all = append(all, r.replaysOf(tx)...)
	}
	left := slices.DeleteFunc(r.play(all), func(p *replay) bool {
		// Nobody knows whether a client has made its own try. One that is refused now was not needed, or its commit will wait.
		return p.answer.Outcome == txn.Refused && p.branch.Try == "" && !p.tx.State.Phase.Commit()
	})
	if len(left) == 0 {
		return nil
	}
	if r.acceptLoss.Load() {
		return r.requireRestored(left)
	}
	// The transaction may have been cancelled meanwhile, or will end by its timeout. The next attempt sees that.
	return fmt.Errorf("%d branches of open transactions are not restored, such as the %s", len(left), left[0])
}
