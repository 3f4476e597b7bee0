package storerecovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/internal/participantstore"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	failover "github.com/lockstep-tx/lockstep/region/failover/recovery"
	"github.com/lockstep-tx/lockstep/region/place"
	"github.com/lockstep-tx/lockstep/region/posting"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// This file replays transactions from their records.

const (
	journalPage = 500
	clockMargin = posting.ClockMargin
)

// cancelAborted releases the holds that were open in the backup, and whose transactions have since aborted.
func (r *recovery) cancelAborted(ctx context.Context) error {
	var cancels []*replay
	for _, database := range r.databases {
		tries, err := place.Tries(ctx, r.Witness.Participants, participantstore.URL(database.Endpoints[r.Region]), allSlots())
		if err != nil {
			return fmt.Errorf("list the open tries of %s: %w", database.Name, err)
		}
		can, err := place.Probe(ctx, r.Witness.Participants, database.Endpoints[r.Region]) // Without an arbiter, nobody has asked before.
		if err != nil {
			return fmt.Errorf("probe %s: %w", database.Name, err)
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
			case can.Settle:
				try.Participant = database.Name
				b := failover.BranchOf(try)
				cancels = append(cancels, replayOf(r.routed(&tx.State, &b, posting.Released)))
			default:
				r.addCase(fmt.Sprintf("branch %s of the aborted transaction %s still holds funds in %s, and the journal has dropped its payload", try.Branch, try.Gid, database.Name))
			}
		}
	}
	if left := r.play(ctx, cancels); len(left) > 0 {
		return fmt.Errorf("%d holds of aborted transactions were not released, such as %s", len(left), left[0])
	}
	return nil
}

// requireWholeJournal stops for consent if the journal has gone back too, as it does when it shares a server with the database.
func (r *recovery) requireWholeJournal(ctx context.Context, noSource error) error {
	if r.JournalLoss == nil {
		return nil
	}
	loss, err := r.JournalLoss(ctx)
	if err != nil {
		return fmt.Errorf("check the journal for lost rows: %w", err)
	}
	if len(loss.Slots) == 0 {
		return nil
	}
	return r.needConsent("the journal has lost transactions in %d slots, so it cannot replay them, and %w; restore the journal first, with lockstep region recover if there are other regions", len(loss.Slots), noSource)
}

// replayJournal replays every finished transaction that the database lacks. noSource says why no other region supplies them.
func (r *recovery) replayJournal(ctx context.Context, open []*record.Tx, noSource error) error {
	if err := r.requireWholeJournal(ctx, noSource); err != nil {
		return err
	}
	intact, strays := r.intactMillis(), unregistered{}
	for _, tx := range open {
		r.noteUnregistered(strays, tx)
	}
	var missing []*replay
	var read, expired int
	for cursor, since := "", int64(0); ; {
		page, next, err := r.Journal.List(ctx, engine.Filter{Slot: -1, HideTestWrites: true}, cursor, journalPage, since)
		if err != nil {
			return err
		}
		var replays []*replay
		relevant := false
		for _, tx := range page {
			recent := tx.State.FinishedAt >= intact
			relevant = relevant || recent || !tx.Trimmed
			switch {
			case !postsEffects(&tx.State):
			case tx.Trimmed && recent:
				expired++
			case !tx.Trimmed:
				replays = append(replays, r.candidatesOf(tx)...)
				r.noteUnregistered(strays, tx)
			}
		}
		if replays, err = r.notPosted(ctx, replays); err != nil {
			return err
		}
		missing = append(missing, replays...)
		read += len(page)
		r.report(fmt.Sprintf("compared %d transactions of the journal", read))
		if cursor = next; next == "" {
			break
		}
		if !relevant && since == 0 { // Relevant rows may still follow: after a seed, the listing is not in order of time.
			if since, err = r.Journal.UntrimmedSince(ctx); err != nil {
				return err
			}
			since = min(since, intact)
		}
	}
	missing, err := r.notCleaned(missing)
	if err != nil {
		return err
	}
	if expired > 0 {
		err := r.needConsent("the journal has dropped the payloads of %d commits or sagas that the database may lack (--keep-finished), and %w; %s", expired, noSource, r.remedy())
		if err != nil {
			return err
		}
	}
	if r.hasHomes() {
		if err := r.requireOtherServices(ctx, strays); err != nil {
			return err
		}
	}
	slices.SortStableFunc(missing, func(a, b *replay) int { return int(a.Tx.DecidedAt - b.Tx.DecidedAt) })
	if err := r.requireRestored(r.play(ctx, slices.Clone(missing))); err != nil {
		return err
	}
	return r.readBack(ctx, missing)
}

// postsEffects includes an aborted saga, because a backup may have an action and lack its compensation.
func postsEffects(s *txn.State) bool { return s.Phase.Commit() || s.Mode == txn.ModeSaga }

type inspected = protocol.Inspected

// presence says whether a database has the effect of a branch.
type presence int

const (
	present presence = iota
	absent
	// unknowable means that the rows may have been deleted by age, so that a replay could run the branch twice.
	unknowable
)

// presenceOf judges a branch. inBackup means that the database is known to have received its last call.
func presenceOf(p *replay, found inspected, inBackup bool) presence {
	switch d := posting.Decide(p.Record, posting.Evidence{Found: &found, Received: inBackup}, posting.Recover); {
	case d.Done():
		return present
	case d.Stop.IsDoubt():
		return unknowable
	}
	return absent
}

// acknowledgedAt returns a time by which the participant had answered the last call, or the greatest time if that is not known.
func (p *replay) acknowledgedAt() int64 {
	op := p.Branch.Two
	if p.Goal == posting.Held {
		op = p.Branch.One
	}
	return cmp.Or(op.DoneAt, p.Tx.FinishedAt, math.MaxInt64)
}

func (r *recovery) intactMillis() int64 { return r.identity.IntactMillis - clockMargin.Milliseconds() }

// remedy says how to avoid a stop for transactions from after the time until which the database is intact.
func (r *recovery) remedy() string {
	if r.mayHaveForked {
		return "a second copy of the database may have served while a region was unreachable, so a newer backup does not help; " +
			"bring back every region, or accept the loss if no second copy was in use and the backup is newer than --keep-finished"
	}
	return "restore a newer backup"
}

// replicated reports whether the database receives effects and holds from other regions.
func (r *recovery) replicated() bool {
	return slices.ContainsFunc(r.databases, func(d registry.Participant) bool { return d.Movable() || d.Can != nil && d.Can.Apply })
}

// notPosted drops the replays that the database has. It asks for consent to drop those that could run twice.
func (r *recovery) notPosted(ctx context.Context, all []*replay) (missing []*replay, _ error) {
	byEndpoint := map[string][]*replay{}
	for _, p := range all {
		byEndpoint[p.Endpoint] = append(byEndpoint[p.Endpoint], p)
	}
	for _, endpoint := range slices.Sorted(maps.Keys(byEndpoint)) {
		found, err := r.inspect(ctx, endpoint, byEndpoint[endpoint])
		if err != nil {
			return nil, err
		}
		for i, p := range byEndpoint[endpoint] {
			received := p.acknowledgedAt()
			if r.replicated() { // Another region may have answered the call.
				received = p.Tx.FinishedAt
			}
			inBackup := received < r.intactMillis()
			switch presenceOf(p, found[i], inBackup) {
			case absent:
				p.mayBeCleaned = found[i].KeptSinceMillis > 0 && (inBackup || r.identity.IntactMillis == storecheck.IntactUnknown)
				missing = append(missing, p)
			case unknowable:
				if err := r.skipAged(p); err != nil {
					return nil, err
				}
			case present:
				if _, timed := slot.TimeOf(string(p.Tx.Gid)); !timed && len(found[i].Ops) > 0 {
					r.oldestKeptMillis = min(cmp.Or(r.oldestKeptMillis, math.MaxInt64), p.acknowledgedAt())
				}
			}
		}
	}
	return r.notInSiblings(ctx, missing)
}

func (r *recovery) skipAged(p *replay) error {
	return r.needConsent("the barrier may have deleted the rows of branch %s of %s by age, so it cannot be replayed safely; restore a newer backup, or check its account", p.Branch.ID, p.Tx.Gid)
}

// notCleaned asks for consent to drop the missing replays whose rows an older release may have deleted. It records no time.
// It deletes the oldest rows first, so a branch is safe if the database still has an earlier one.
func (r *recovery) notCleaned(missing []*replay) (safe []*replay, _ error) {
	for _, p := range missing {
		hasEarlier := r.oldestKeptMillis != 0 && r.oldestKeptMillis < p.Tx.BegunAt
		if !p.mayBeCleaned || hasEarlier {
			safe = append(safe, p)
		} else if err := r.skipAged(p); err != nil {
			return nil, err
		}
	}
	return safe, nil
}

// inspect returns what a database has of each branch.
func (r *recovery) inspect(ctx context.Context, endpoint string, branches []*replay) ([]inspected, error) {
	keys := make([]protocol.BranchKey, len(branches))
	for i, p := range branches {
		keys[i] = protocol.BranchKey{Gid: string(p.Tx.Gid), Branch: string(p.Branch.ID)}
	}
	found, err := r.client(endpoint).Inspect(ctx, keys)
	if err != nil {
		return nil, fmt.Errorf("inspect %d branches: %w", len(keys), err)
	}
	return found, nil
}

// readBack checks the applies that the database has acknowledged, and lists those that it cannot prove.
// Other calls may go to handlers that have no barrier, and so leave nothing to inspect.
func (r *recovery) readBack(ctx context.Context, played []*replay) error {
	var applied []posting.Record
	for _, p := range played {
		if p.Apply != "" && p.Goal == posting.Posted && len(p.calls) == 0 {
			applied = append(applied, p.Record)
		}
	}
	if len(applied) == 0 {
		return nil
	}
	evidence, err := posting.Runner{HTTP: r.client("").HTTP}.Inspect(ctx, applied)
	if err != nil {
		return fmt.Errorf("read the replayed branches back: %w", err)
	}
	for i, record := range applied {
		if d := posting.Decide(record, evidence[i], posting.Repair); !d.Done() {
			r.addCase(fmt.Sprintf("%s of %s was replayed, but %s", &record, record.Tx.Gid, cmp.Or(d.Stop, posting.StillMissing)))
		}
	}
	return nil
}

// requireRestored asks for consent if the participant has refused some replays. Any other failure is repeated.
func (r *recovery) requireRestored(left []*replay) error {
	for _, p := range left {
		// Replicated accounts defer a call while they read their history. That is no loss, so no consent covers it.
		isDeferred := p.Apply != "" && errors.Is(p.failure, posting.ErrOngoing)
		if isDeferred || !errors.Is(p.failure, posting.ErrRefused) && !r.acceptLoss.Load() {
			return fmt.Errorf("%d branches are not restored, such as %s", len(left), p)
		}
	}
	for _, p := range left {
		if err := r.needConsent("the participant does not take %s", p); err != nil {
			return fmt.Errorf("%d branches cannot be restored: %w", len(left), err)
		}
	}
	return nil
}

// replayOpen restores the holds and postings of open transactions. It runs last, so that a hold finds its account's whole balance.
func (r *recovery) replayOpen(ctx context.Context, records []*record.Tx) (err error) {
	var all []*replay
	for _, tx := range records {
		all = append(all, r.candidatesOf(tx)...)
	}
	if !r.replicated() { // A transaction can stay open for longer than the barrier keeps its rows.
		if all, err = r.notPosted(ctx, all); err != nil {
			return err
		}
		if all, err = r.notCleaned(all); err != nil {
			return err
		}
	}
	left := slices.DeleteFunc(r.play(ctx, slices.Clone(all)), func(p *replay) bool {
		// Nobody knows whether a client has made its own try. One that is refused now was not needed, or its commit will wait.
		return errors.Is(p.failure, posting.ErrRefused) && p.Branch.Try == "" && !p.Tx.Phase.Commit()
	})
	if len(left) == 0 || r.acceptLoss.Load() {
		return errors.Join(r.requireRestored(left), r.readBack(ctx, all))
	}
	// The transaction may have been cancelled meanwhile, or will end by its timeout. The next attempt sees that.
	return fmt.Errorf("%d branches of open transactions are not restored, such as %s", len(left), left[0])
}
