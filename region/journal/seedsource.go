package journal

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

// This file reads a journal for a region that needs events which have expired. seeding.go writes the result.

// The limits of one page of SeedRows.
const (
	seedPageRows  = 500
	seedPageBytes = 4 << 20
)

// SeedState is everything that a seed needs except the transactions' rows.
type SeedState struct {
	// Ends has the position of each chain. Those of the journal's own region have no epoch.
	Ends []Mark
	// LastID is at least the id of every row with an event up to Ends.
	LastID int64
	// Events has the carries and seals, and Overrulings the records that Overrule has stored.
	Events      []record.Event
	Overrulings [][]byte
}

// SeedRow is a transaction's row. If it is Trimmed, Progress has its summary.
type SeedRow struct {
	engine.Row
	ID      int64
	Trimmed bool
}

// SeedState reads the state of the journal of the region with the index own.
func (j *database) SeedState(ctx context.Context, own int) (state SeedState, _ error) {
	received, receivedErr := j.Marks(ctx)
	published, publishedErr := j.Published(ctx, own)
	state.Ends = slices.DeleteFunc(slices.Concat(received, published), func(m Mark) bool { return m.Head.Seq == 0 })
	var idErr, eventsErr error
	state.LastID, idErr = j.maxOf(ctx, "id", "lockstep_journal")
	state.Events, eventsErr = j.carriesAndSeals(ctx)
	overrulings, err := j.divergences(ctx, j.read, "WHERE origin = 0")
	for _, row := range overrulings {
		state.Overrulings = append(state.Overrulings, row.Event)
	}
	if err := errors.Join(receivedErr, publishedErr, idErr, eventsErr, err); err != nil {
		return state, fmt.Errorf("read the journal at %s for a seed: %w", j.where, err)
	}
	return state, nil
}

func (j *database) carriesAndSeals(ctx context.Context) (events []record.Event, _ error) {
	err := j.eachRow(ctx, "SELECT slot, seq, kind, epoch, chain, gid, body FROM lockstep_event", nil, func(rows *sql.Rows) error {
		var e record.Event
		var chain, gid []byte
		err := rows.Scan(&e.Slot, &e.Head.Seq, &e.Kind, &e.Epoch, &chain, &gid, &e.Body)
		copy(e.Head.Chain[:], chain)
		e.Gid = txn.Gid(gid)
		events = append(events, e)
		return err
	})
	return events, err
}

// SeedRows returns the next page of rows after an id, in order. It is empty at the end.
func (j *database) SeedRows(ctx context.Context, after int64) (page []SeedRow, _ error) {
	size := 0
	err := j.eachRow(ctx, selectRow+"WHERE id > ? ORDER BY id LIMIT ?", []any{j.localID(after), seedPageRows / j.count}, func(rows *sql.Rows) error {
		if size > seedPageBytes/j.count {
			return nil
		}
		var s stored
		if err := s.scan(rows.Scan); err != nil {
			return err
		}
		if s.bad != "" {
			return fmt.Errorf("transaction %q: %w: %s", string(s.row.Gid), record.ErrCorrupt, s.bad)
		}
		if s.body == 0 {
			s.row.Progress = s.summary
		}
		size += len(s.row.Closed) + len(s.row.Progress)
		page = append(page, SeedRow{Row: s.row, ID: j.globalID(s.id), Trimmed: s.body == 0})
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("read the journal at %s for a seed: %w", j.where, err)
	}
	return page, nil
}
