package journal

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

// Left is a transaction that is not finished as far as a journal knows. Record is record.Tx.Encode's: what a store keeps.
type Left struct {
	Gid     txn.Gid
	Record  []byte
	Decided bool
}

// Unfinished gives what whoever takes slot n by force has to know (ADR 9), by gid: every transaction of the slot that is
// decided and not finished here, whichever region decided it, and every live record that came with the last move by plan,
// or after it, and that no decision followed. It is the whole only where the journal has reached the slot's seals.
//
// The record of a decided transaction says what its decision says: nothing of the calls made since, unless it was carried
// after its decision.
func (j *Journal) Unfinished(ctx context.Context, n int) ([]Left, error) {
	left, damaged, err := j.UnfinishedIn(ctx, []int{n})
	return left[n], errors.Join(err, damaged[n])
}

// slotsAtOnce bounds the slots of one question to the database.
const slotsAtOnce = 256

// AnyUnfinished gives those of the slots in which Unfinished may find something; a region that is lost has nothing open in most.
func (j *Journal) AnyUnfinished(ctx context.Context, slots []int) (map[int]bool, error) {
	left, damaged, err := j.UnfinishedIn(ctx, slots)
	out := map[int]bool{}
	for _, n := range slots {
		if len(left[n]) > 0 || damaged[n] != nil {
			out[n] = true
		}
	}
	return out, err
}

// DecidedBefore gives the transactions of slots that were decided before a time (unix ms) and are not finished here.
func (j *database) DecidedBefore(ctx context.Context, slots []int, before int64) (out []txn.Gid, err error) {
	for part := range slices.Chunk(slots, slotsAtOnce) {
		args := make([]any, len(part), len(part)+1)
		for i, n := range part {
			args[i] = n
		}
		gids, err := sqlrows.Column[txn.Gid](ctx, j.read, j.d.bind("SELECT gid FROM lockstep_journal WHERE slot IN (?"+strings.Repeat(", ?", len(part)-1)+") AND finish_seq IS NULL AND decided_at < ?"), append(args, before)...)
		if err != nil {
			return nil, fmt.Errorf("read what is decided and not finished in the journal at %s: %w", j.where, err)
		}
		out = append(out, gids...)
	}
	return out, nil
}

// UnfinishedIn is Unfinished for many slots, with two statements. A slot with an unreadable record is in damaged and not in left.
func (j *database) UnfinishedIn(ctx context.Context, slots []int) (left map[int][]Left, damaged map[int]error, err error) {
	if len(slots) == 0 {
		return nil, nil, nil
	}
	u := unfinished{left: map[int]map[txn.Gid]Left{}, damaged: map[int]error{}}
	for _, n := range slots {
		u.left[n] = map[txn.Gid]Left{}
	}
	in, args := j.inSlots(slots)
	if err := j.eachRow(ctx, selectRow+"WHERE slot "+in+" AND finish_seq IS NULL", args, u.addDecided); err != nil {
		return nil, nil, fmt.Errorf("read the unfinished transactions in the journal at %s: %w", j.where, err)
	}
	// A record that was carried before the last seal was carried again with it, or had ended.
	carried := `SELECT e.slot, e.gid, e.body FROM lockstep_event e WHERE e.slot ` + in + ` AND e.kind = 3
		AND e.epoch >= (SELECT coalesce(max(s.epoch), 0) FROM lockstep_event s WHERE s.slot = e.slot AND s.kind = 4)
		AND (SELECT t.finish_seq FROM lockstep_journal t WHERE t.gid = e.gid) IS NULL ORDER BY e.epoch, e.seq`
	if err := j.eachRow(ctx, carried, args, u.addCarried); err != nil {
		return nil, nil, fmt.Errorf("read the carried transactions in the journal at %s: %w", j.where, err)
	}
	left = map[int][]Left{}
	for n, byGid := range u.left {
		if u.damaged[n] == nil {
			left[n] = slices.SortedFunc(maps.Values(byGid), func(a, b Left) int { return cmp.Compare(a.Gid, b.Gid) })
		}
	}
	return left, u.damaged, nil
}

// unfinished collects the result of UnfinishedIn.
type unfinished struct {
	left    map[int]map[txn.Gid]Left
	damaged map[int]error
}

func (u unfinished) addDecided(rows *sql.Rows) error {
	var s stored
	if err := s.scan(rows.Scan); err != nil {
		return err
	}
	left := Left{Gid: s.row.Gid, Decided: true}
	tx, err := s.tx()
	if err == nil {
		left.Record, err = tx.Encode()
	}
	if err != nil {
		u.damaged[s.row.Slot] = fmt.Errorf("the journal's record of %q: %w", string(left.Gid), err)
		return nil
	}
	u.left[s.row.Slot][left.Gid] = left
	return nil
}

func (u unfinished) addCarried(rows *sql.Rows) error {
	var n int
	var gid, body []byte
	if err := rows.Scan(&n, &gid, &body); err != nil {
		return err
	}
	tx, err := record.Decode(body)
	if err != nil {
		u.damaged[n] = fmt.Errorf("the carried record of %q: %w", string(gid), err)
		return nil
	}
	// An undecided record is older than a decision.
	if decided := tx.State.Phase.Decided(); decided || !u.left[n][txn.Gid(gid)].Decided {
		u.left[n][txn.Gid(gid)] = Left{Gid: txn.Gid(gid), Record: body, Decided: decided}
	}
	return nil
}
