package reconcile

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

// This file looks up the transactions of many postings together. A region that has caught up or was seeded has recently
// posted its whole backlog, so its recovery asks for each of those.

// readable returns the journal's records by gid, without the corrupt ones. The comparison of the journals reports those.
func (s *Served) readable(ctx context.Context, gids []string) (map[string]*record.Tx, error) {
	if len(gids) > knownMax {
		return nil, fmt.Errorf("%d gids; at most %d are answered", len(gids), knownMax)
	}
	found, err := s.Journal.GetAll(ctx, gids)
	if !errors.Is(err, record.ErrCorrupt) {
		return found, err
	}
	found = map[string]*record.Tx{}
	for _, gid := range gids {
		if tx, err := s.Journal.Get(ctx, txn.Gid(gid)); err != nil && !errors.Is(err, record.ErrCorrupt) {
			return nil, err
		} else if tx != nil {
			found[gid] = tx
		}
	}
	return found, nil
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
		known[gid] = knownFinished
	}
	return known, nil
}
