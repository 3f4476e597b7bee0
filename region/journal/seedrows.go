package journal

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

// This file merges a seed's transactions with those that the journal has.

// Add stores a page of the source's rows as they were at the goal. Replication brings the later events.
func (s *databaseSeeding) Add(ctx context.Context, page []SeedRow) error {
	var rows []SeedRow
	for _, r := range page {
		isFinished := r.Finish.Seq != 0 && s.includes(r.Slot, r.FinishEpoch, r.Finish.Seq)
		if !isFinished && !s.includes(r.Slot, r.DecisionEpoch, r.Decision.Seq) {
			continue
		}
		if !isFinished {
			s.open[r.Gid] = true
			r.Phase = decidedPhase(&stored{row: r.Row})
			r.Finish, r.FinishEpoch, r.Progress = record.Head{}, 0, nil
		} else if _, isCarried := s.carried[r.Gid]; isCarried {
			s.carried[r.Gid] = []SeedRow{r}
		}
		rows = append(rows, r)
	}
	if len(rows) == 0 {
		return nil
	}
	return s.write(ctx, func(tx *sql.Tx, _ []*Mark) error { return s.putRows(ctx, tx, rows) })
}

func (s *databaseSeeding) putRows(ctx context.Context, tx *sql.Tx, rows []SeedRow) error {
	present, err := s.rowsHere(ctx, tx, rows)
	if err != nil {
		return err
	}
	var inserts [][]any
	var replaced []record.Event
	for _, r := range rows {
		switch here := present[r.Gid]; {
		case here == nil:
		case here.Decision == r.Decision && (here.Finish == r.Finish || r.Finish.Seq == 0):
			continue
		case here.Decision != r.Decision && !s.includes(here.Slot, here.DecisionEpoch, here.Decision.Seq): // The gid was used again after the goal.
			continue
		default:
			replaced = append(replaced, eventsOfRow(here)...)
		}
		if r.Trimmed && r.Finish.Seq == 0 {
			return fmt.Errorf("transaction %q has finished and expired during the seed; raise --keep-finished if this repeats", string(r.Gid))
		}
		body := 1
		if r.Trimmed {
			body = 0
		}
		inserts = append(inserts, append(values(nil, &r.Row), body))
	}
	if err := s.setAside(ctx, tx, replaced); err != nil {
		return err
	}
	return s.j.put(ctx, tx, "lockstep_journal ("+columns+", body)", "gid", "", inserts)
}

func (s *databaseSeeding) rowsHere(ctx context.Context, tx *sql.Tx, wanted []SeedRow) (_ map[txn.Gid]*engine.Row, err error) {
	gids := make([][]byte, len(wanted))
	for i := range wanted {
		gids[i] = []byte(wanted[i].Gid)
	}
	query, args := s.j.selectByGid(gids)
	found := map[txn.Gid]*engine.Row{}
	err = sqlrows.Each(ctx, tx, s.j.d.bind(query), args, func(rows *sql.Rows) error {
		var here stored
		if err := here.scan(rows.Scan); err != nil {
			return err
		}
		found[here.row.Gid] = &here.row
		return nil
	})
	return found, err
}

// expired returns the carries and open decisions of the transactions that the source has finished and forgotten.
// A failover to this region would run them again. kept has the source's carries.
func (s *databaseSeeding) expired(ctx context.Context, kept []record.Event) ([]record.Event, error) {
	isKept := map[position]bool{}
	for i := range kept {
		isKept[positionOf(&kept[i])] = true
	}
	events, err := s.j.carriesAndSeals(ctx)
	events = slices.DeleteFunc(events, func(e record.Event) bool { return e.Kind != record.KindCarry || isKept[positionOf(&e)] })
	if err == nil {
		all := make([]int, slot.Count)
		for n := range all {
			all[n] = n
		}
		in, args := s.j.inSlots(all)
		err = s.j.eachRow(ctx, selectRow+"WHERE slot "+in+" AND finish_seq IS NULL", args, func(rows *sql.Rows) error {
			var here stored
			err := here.scan(rows.Scan)
			if !s.open[here.row.Gid] {
				events = append(events, eventsOfRow(&here.row)...)
			}
			return err
		})
	}
	return slices.DeleteFunc(events, func(e record.Event) bool { return !s.includes(e.Slot, e.Epoch, e.Head.Seq) }), err
}

// setAside moves events to the divergence record, as settled.
func (s *databaseSeeding) setAside(ctx context.Context, tx *sql.Tx, events []record.Event) error {
	var rows [][]any
	now := time.Now().UnixMilli()
	for _, e := range events {
		statement, args := "DELETE FROM lockstep_journal WHERE gid = ?", []any{[]byte(e.Gid)}
		if e.Kind == record.KindCarry {
			statement, args = "DELETE FROM lockstep_event WHERE origin = ? AND slot = ? AND seq = ?", []any{e.Origin(), e.Slot, int64(e.Head.Seq)}
		}
		if _, err := tx.ExecContext(ctx, s.j.d.bind(statement), args...); err != nil {
			return err
		}
		rows = append(rows, []any{e.Origin(), e.Slot, int64(e.Head.Seq), now, "its record was outdated", encoded(&e), int64(e.Epoch), []byte(e.Gid), 0, "set aside by a seed", now})
	}
	return s.j.put(ctx, tx, "lockstep_divergence (origin, slot, seq, at, reason, event, epoch, gid, seal, settled, settled_at)", "id", "", rows)
}
