package journal

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/region/slot"
)

// Heads say how far a region's own chains were seen.
type Heads struct {
	Seqs [slot.Count]uint64 `json:"seqs"`
	// Cuts are the epochs of the latest cuts that they know of, by slot: after one, numbers are given again.
	Cuts map[int]slot.Epoch `json:"cuts,omitempty"`
}

const (
	// sinceSlots is how many slots one statement of Since asks for; sinceEvents is how many events of a slot one call passes at most.
	sinceSlots, sinceEvents = 16, 500
)

// Since is what has come to a region's own chains. Their events are numbered without a gap, and may be written long after their time, as
// after a takeover: what is past a number was not there when the chain ended at it, whatever time it bears.
type Since struct {
	// Heads are up to where nothing is missing now; More: they are not yet at the end, for one call passes only so much.
	Heads Heads
	More  bool
	// Late are the times (unix ms) before the one asked for at which transactions finished whose finish was not there.
	Late []int64
}

// Since reads what has come to the chains of origin own past heads. Without heads it is what is published, and nothing is late.
func (j *database) Since(ctx context.Context, own int, heads *Heads, before int64) (*Since, error) {
	// The note is read first: all up to it was in the journal then, and what is missing now is no gap that will be closed.
	published, err := j.Published(ctx, own)
	if err != nil {
		return nil, err
	}
	var noted [slot.Count]uint64
	for _, m := range published {
		noted[m.Slot] = m.Head.Seq
	}
	cuts, err := j.cutsIn(ctx, j.read, own)
	if err != nil {
		return nil, fmt.Errorf("read the cuts of the journal at %s: %w", j.where, err)
	}
	out := &Since{Heads: Heads{Seqs: noted}}
	if heads != nil {
		out.Heads.Seqs = heads.Seqs
	}
	out.Heads.Cuts = make(map[int]slot.Epoch, len(cuts))
	for n, s := range cuts {
		if heads != nil && s.Epoch > heads.Cuts[n] {
			out.Heads.Seqs[n] = min(out.Heads.Seqs[n], s.Seq)
		}
		out.Heads.Cuts[n] = s.Epoch
	}
	if heads == nil {
		return out, nil
	}
	moved, err := j.moved(ctx, own, published, &out.Heads)
	if err != nil {
		return nil, err
	}
	for part := range slices.Chunk(moved, sinceSlots) {
		if err := j.since(ctx, own, part, before, &noted, out); err != nil {
			return nil, fmt.Errorf("read what has come to the journal at %s: %w", j.where, err)
		}
	}
	return out, nil
}

// moved are the slots that may have something past heads: their note is past them, or something is past their note, or they have none.
func (j *database) moved(ctx context.Context, own int, published []Mark, heads *Heads) (out []int, err error) {
	unread, err := j.UnreadIn(ctx, own, 1, []int{0})
	if err != nil {
		return nil, err
	}
	var still [slot.Count]bool
	for _, m := range published {
		still[m.Slot] = m.Head.Seq <= heads.Seqs[m.Slot]
	}
	for _, n := range unread {
		still[n] = false
	}
	for n := range still {
		if !still[n] && j.has(n) {
			out = append(out, n)
		}
	}
	return out, nil
}

// since is Since of some slots.
func (j *database) since(ctx context.Context, own int, slots []int, before int64, noted *[slot.Count]uint64, out *Since) error {
	type event struct {
		seq uint64
		at  int64 // of a finish, unix ms; 0 of all others
	}
	came := map[int][]event{}
	for _, of := range []struct{ columns, table, seq, origin string }{
		{"slot, finish_seq, finished_at", "lockstep_journal", "finish_seq", "finish_epoch % 100"},
		{"slot, decision_seq, 0", "lockstep_journal", "decision_seq", "decision_epoch % 100"},
		{"slot, seq, 0", "lockstep_event", "seq", "origin"},
	} {
		var or []string
		args := []any{own}
		for _, n := range slots {
			or = append(or, "slot = ? AND "+of.seq+" > ? AND "+of.seq+" <= ?")
			args = append(args, n, int64(out.Heads.Seqs[n]), int64(out.Heads.Seqs[n]+sinceEvents))
		}
		rows, err := j.read.QueryContext(ctx, j.d.bind("SELECT "+of.columns+" FROM "+of.table+" WHERE "+of.origin+" = ? AND ("+strings.Join(or, " OR ")+")"), args...)
		if err != nil {
			return err
		}
		for rows.Next() {
			var n int
			var seq, at int64
			if err = rows.Scan(&n, &seq, &at); err != nil {
				break
			}
			came[n] = append(came[n], event{uint64(seq), at})
		}
		if err := errors.Join(err, rows.Err(), rows.Close()); err != nil {
			return err
		}
	}
	for _, n := range slots {
		slices.SortFunc(came[n], func(a, b event) int { return cmp.Compare(a.seq, b.seq) })
		head, most := out.Heads.Seqs[n], out.Heads.Seqs[n]+sinceEvents
		for _, e := range came[n] {
			if e.seq > head+1 && e.seq > noted[n] {
				break // what is before it comes later
			}
			head = e.seq
			if e.at > 0 && e.at < before {
				out.Late = append(out.Late, e.at)
			}
		}
		if head = max(head, min(noted[n], most)); head == most {
			out.More = true
		}
		out.Heads.Seqs[n] = head
	}
	return nil
}
