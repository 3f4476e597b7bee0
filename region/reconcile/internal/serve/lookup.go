package serve

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/format"
	"github.com/lockstep-tx/lockstep/region/journal"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file looks up the transactions of many postings together. A region that has caught up or was seeded has recently
// posted its whole backlog, so its recovery asks for each of those.

// readable returns the journal's records by gid, without the corrupt ones. The comparison of the journals reports those.
func (s *Served) readable(ctx context.Context, gids []string) (map[string]*record.Tx, error) {
	if len(gids) > messages.KnownMax {
		return nil, fmt.Errorf("%d gids; at most %d are answered", len(gids), messages.KnownMax)
	}
	found, err := s.Journal.GetAll(ctx, gids)
	if !errors.Is(err, record.ErrCorrupt) && !format.MustKeep(err) {
		return found, err
	}
	found = map[string]*record.Tx{}
	for _, gid := range gids {
		tx, err := s.Journal.Get(ctx, txn.Gid(gid))
		if format.MustKeep(err) {
			err = s.unlessDamaged(ctx, gid, err)
		}
		if err != nil && !errors.Is(err, record.ErrCorrupt) {
			return nil, err
		} else if tx != nil {
			found[gid] = tx
		}
	}
	return found, nil
}

// unlessDamaged keeps the error of a newer format or an unknown key only for a row that is intact or trimmed.
func (s *Served) unlessDamaged(ctx context.Context, gid string, unreadable error) error {
	row, err := s.Journal.Row(ctx, txn.Gid(gid))
	if err != nil || row == nil || len(row.Closed) == 0 {
		return errors.Join(unreadable, err)
	}
	_, err = s.Journal.Sound(ctx, row)
	return err
}

// knownOfPostings is known, but does not ask whether the store still has a transaction that has finished.
func (s *Served) knownOfPostings(ctx context.Context, gids []string) (map[string]string, error) {
	finished, err := s.readable(ctx, gids)
	if err != nil {
		return nil, err
	}
	maps.DeleteFunc(finished, func(_ string, tx *record.Tx) bool { return tx.Finish.Seq == 0 })
	known, err := s.known(ctx, slices.DeleteFunc(gids, func(gid string) bool { return finished[gid] != nil }))
	if err != nil {
		return nil, err
	}
	for gid := range finished {
		known[gid] = messages.KnownFinished
	}
	return known, nil
}

// known says of transactions what this region knows of them.
func (s *Served) known(ctx context.Context, gids []string) (map[string]string, error) {
	if len(gids) > messages.KnownMax {
		return nil, fmt.Errorf("%d gids; at most %d are answered", len(gids), messages.KnownMax)
	}
	if s.Live == nil {
		return nil, errors.New("this coordinator cannot say what is under way")
	}
	out := map[string]string{}
	for _, gid := range gids {
		// What is under way is asked first: it goes from there to the journal, and not back.
		live, err := s.Live(ctx, gid)
		unreadable := errors.Is(err, record.ErrCorrupt)
		if err != nil && !unreadable {
			return nil, err
		}
		if live && !unreadable {
			out[gid] = messages.KnownOpen
			continue
		}
		row, err := s.Journal.Row(ctx, txn.Gid(gid))
		switch {
		case err != nil:
			return nil, err
		case row != nil && row.Finish.Seq > 0:
			out[gid] = messages.KnownFinished
		case unreadable:
			out[gid] = messages.KnownUnreadable
		case row != nil:
			out[gid] = messages.KnownDecided
		}
	}
	return out, nil
}

// keeps says whether everything is still here that ended since a time (unix ms); "" where that is of no interest.
func (s *Served) keeps(since string) error {
	if since == "" || s.Keeps == 0 {
		return nil
	}
	at, err := strconv.ParseInt(since, 10, 64)
	if err != nil {
		return fmt.Errorf("since: %w", err)
	}
	if oldest := time.Now().Add(-s.Keeps).UnixMilli(); at < oldest {
		return fmt.Errorf("since: transactions that ended before %d are forgotten here (--keep-outcomes %s): ask for less", oldest, s.Keeps)
	}
	return nil
}

// branches gives the branches of decided transactions, without payloads; those are left out of which the journal cannot say them.
func (s *Served) branches(ctx context.Context, gids []string) (map[string][]messages.FinishedBranch, error) {
	records, err := s.readable(ctx, gids)
	if err != nil {
		return nil, err
	}
	out := map[string][]messages.FinishedBranch{}
	for gid, tx := range records {
		if tx.Trimmed {
			continue
		}
		out[gid] = messages.BranchesOf(tx)
		for i := range out[gid] {
			out[gid][i].Payload = nil
		}
	}
	return out, nil
}

// forgotten answers it as far as this region knows.
func (s *Served) forgotten(ctx context.Context, q messages.DecidedQuestion) (out []string, err error) {
	gids, err := s.Journal.DecidedBefore(ctx, q.Slots, q.Before)
	if err != nil {
		return nil, err
	}
	by, few := map[int][]string{}, []string(nil)
	for _, gid := range gids {
		n := slot.Of(string(gid))
		by[n] = append(by[n], string(gid))
	}
	for n, ask := range by {
		if len(ask) <= eachMax || s.LiveIn == nil {
			few = append(few, ask...)
			continue
		}
		live := map[string]bool{}
		if err := s.LiveIn(ctx, n, func(gid string) { live[gid] = true }); err != nil {
			return nil, err
		}
		// What has ended meanwhile is left out by who asks: it asks again for each.
		out = append(out, slices.DeleteFunc(ask, func(gid string) bool { return live[gid] })...)
	}
	for ask := range slices.Chunk(few, messages.KnownMax) {
		known, err := s.known(ctx, ask)
		if err != nil {
			return nil, err
		}
		out = append(out, slices.DeleteFunc(ask, func(gid string) bool {
			return known[gid] != messages.KnownDecided && known[gid] != messages.KnownUnreadable
		})...)
	}
	return out, nil
}

// eachMax is of how many transactions of a slot the records are read one by one: the slot is read whole where there are more.
const eachMax = 20

// lost gives those of the events that this region's journal does not have.
func (s *Served) lost(ctx context.Context, of messages.ChainEnds) (out messages.ChainEnds, err error) {
	for _, e := range of {
		if e.Slot < 0 || e.Slot >= slot.Count || e.Seq == 0 {
			return nil, fmt.Errorf("event %d of slot %d of %d", e.Seq, e.Slot, slot.Count)
		}
		events, err := s.Journal.EventsAfter(ctx, s.Index, e.Slot, e.Seq-1, 1)
		switch {
		case errors.Is(err, journal.ErrTrimmed):
		case err != nil:
			return nil, err
		case len(events) == 0 || events[0].Head.Seq != e.Seq:
			out = append(out, e)
		}
	}
	return out, nil
}

// lostOnPrimary is lost, but fails on a standby. The finding for a lost event needs manual review,
// and a standby that is about to be promoted may only not have replayed it yet.
func (s *Served) lostOnPrimary(ctx context.Context, of messages.ChainEnds) (messages.ChainEnds, error) {
	missing, err := s.lost(ctx, of)
	if err != nil || len(missing) == 0 {
		return nil, err
	}
	if err := s.Journal.RequirePrimary(ctx); err != nil {
		return nil, err
	}
	return s.lost(ctx, missing) // The first read may have preceded the promotion.
}
