package journal

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/region/format"
)

// This file puts rows back that a journal has lost, or has altered, where their chains prove them.

// Sound says whether both events of a row continue this journal's chains: the number before each hashes on to what the row
// says, and whether the row's own columns are what its bodies say. The event before one is in the journal, or is the row's
// other event. Where it is neither (its body was trimmed, or it is missing too) nothing is known: false. So it is where another transaction
// here claims one of its numbers: each is given once, and whoever writes a row in by hand can have it follow what is before any.
func (j *database) Sound(ctx context.Context, r *engine.Row) (bool, error) {
	if err := j.checkRowFormat(ctx, r); err != nil {
		return false, err
	}
	out, err := j.sound(ctx, []*engine.Row{r})
	if err != nil || len(out) == 0 {
		return false, err
	}
	for _, e := range eventsOfRow(r) {
		claims, _, err := j.chain(ctx, e.Origin(), e.Slot, e.Head.Seq-1, e.Head.Seq)
		if err != nil && !errors.Is(err, record.ErrCorrupt) {
			return false, err
		}
		if err != nil || slices.ContainsFunc(claims, func(o record.Event) bool { return o.Gid != e.Gid }) {
			return false, nil
		}
	}
	return true, nil
}

// sound gives those of the rows that are sound when all that it gives are here.
func (j *database) sound(ctx context.Context, rows []*engine.Row) ([]*engine.Row, error) {
	c := continuing{j: j, given: map[position]record.Head{}, here: map[position]*record.Head{}}
	forked := map[position]bool{}
	for _, r := range rows {
		for _, e := range eventsOfRow(r) {
			at := positionOf(&e)
			if is, ok := c.given[at]; ok && is != e.Head {
				forked[at] = true
			}
			c.given[at] = e.Head
		}
	}
	var err error
	rows = c.leaveOut(slices.Clone(rows), func(r *engine.Row) bool {
		return !saysItsBodies(r) || slices.ContainsFunc(eventsOfRow(r), func(e record.Event) bool { return forked[positionOf(&e)] })
	})
	slices.SortStableFunc(rows, func(a, b *engine.Row) int { return cmp.Compare(a.Decision.Seq, b.Decision.Seq) })
	for before := -1; before != len(rows) && err == nil; { // one that is left out may be what another continues
		before = len(rows)
		rows = c.leaveOut(rows, func(r *engine.Row) bool {
			ok := false
			if err == nil {
				ok, err = c.continues(ctx, r)
			}
			return !ok
		})
	}
	return rows, err
}

// formatError says why a row looks like one of a newer format or an unknown key, or is nil. One damaged byte can look like that too.
func formatError(r *engine.Row) error {
	if _, err := (&stored{row: *r, body: 1}).tx(); format.MustKeep(err) {
		return err
	}
	return nil
}

// checkRowFormat returns the formatError of a row that its chain proves intact. The chain hashes the stored bytes in every format.
func (j *database) checkRowFormat(ctx context.Context, r *engine.Row) error {
	unreadable := formatError(r)
	if unreadable == nil {
		return nil
	}
	chain := continuing{j: j, here: map[position]*record.Head{}}
	if isIntact, err := chain.continues(ctx, r); !isIntact {
		return err
	}
	return unreadable
}

// saysItsBodies says whether a row has events, and its columns are what their bodies say: the chain hashes the bodies alone.
func saysItsBodies(r *engine.Row) bool {
	tx, err := (&stored{row: *r, body: 1}).tx()
	return err == nil && len(eventsOfRow(r)) > 0 && tx.State.BegunAt == r.BegunAt && tx.State.DecidedAt == r.DecidedAt && tx.State.FinishedAt == r.FinishedAt
}

// position of an event in the chains.
type position struct {
	origin, slot int
	seq          uint64
}

func positionOf(e *record.Event) position { return position{e.Origin(), e.Slot, e.Head.Seq} }

// continuing looks up the events before those of rows.
type continuing struct {
	j     *database
	given map[position]record.Head  // by the rows
	here  map[position]*record.Head // in the journal; nil where nothing is known
}

// leaveOut takes rows out, with what they give.
func (c *continuing) leaveOut(rows []*engine.Row, out func(*engine.Row) bool) []*engine.Row {
	return slices.DeleteFunc(rows, func(r *engine.Row) bool {
		if !out(r) {
			return false
		}
		for _, e := range eventsOfRow(r) {
			delete(c.given, positionOf(&e))
		}
		return true
	})
}

// continues says whether the events of a row follow those before them.
func (c *continuing) continues(ctx context.Context, r *engine.Row) (bool, error) {
	for _, e := range eventsOfRow(r) {
		prev, err := c.before(ctx, &e)
		if err != nil || prev == nil || !e.Follows(*prev) {
			return false, err
		}
	}
	return true, nil
}

// before gives the head of the event before e; nil where nothing is known of it.
func (c *continuing) before(ctx context.Context, e *record.Event) (*record.Head, error) {
	at := positionOf(e)
	if at.seq--; at.seq == 0 {
		return &record.Head{}, nil
	}
	if head, ok := c.given[at]; ok {
		return &head, nil
	}
	if head, asked := c.here[at]; asked {
		return head, nil
	}
	found, _, err := c.j.chain(ctx, at.origin, at.slot, at.seq-1, at.seq)
	if errors.Is(err, record.ErrCorrupt) { // it was changed itself
		found, err = nil, nil
	}
	if err != nil {
		return nil, err
	}
	c.here[at] = nil
	for i := range found { // two rows that claim one number say the same of it, or nothing
		if found[i].Head != found[0].Head {
			return nil, nil
		}
	}
	if len(found) > 0 {
		c.here[at] = &found[0].Head
	}
	return c.here[at], nil
}

// Restore replaces transactions' rows by ones that are sound here (Sound), or inserts them where they are missing: all at once.
// Under load the event before one's is another's, so that what was lost together is given together. It gives those that are not
// sound: of them nothing was written. One that is there already stays. Durable on nil.
func (j *database) Restore(ctx context.Context, rows ...*engine.Row) (refused []*engine.Row, err error) {
	var missing []*engine.Row
	for _, r := range rows {
		is, err := j.Row(ctx, r.Gid)
		if err != nil {
			return nil, err
		}
		// A row that may be newer is replaced only by one with the same hashes. If that one is sound, it has the original bytes.
		if is != nil && (is.Decision != r.Decision || is.Finish != r.Finish) {
			if err := formatError(is); err != nil {
				return nil, err
			}
		}
		if is == nil || printOf(is) != printOf(r) {
			missing = append(missing, r)
		}
	}
	sound, err := j.sound(ctx, missing)
	if err != nil {
		return nil, err
	}
	refused = slices.DeleteFunc(missing, func(r *engine.Row) bool { return slices.Contains(sound, r) })
	if len(sound) == 0 {
		return refused, nil
	}
	return refused, j.retry(ctx, func(int) error {
		return j.inTx(ctx, func(tx *sql.Tx) error {
			for _, r := range sound {
				if _, err := tx.ExecContext(ctx, j.d.bind("DELETE FROM lockstep_journal WHERE gid = ?"), []byte(r.Gid)); err != nil {
					return err
				}
				args := values(nil, r)
				stmt := "INSERT INTO lockstep_journal (" + columns + ") VALUES (?" + strings.Repeat(", ?", len(args)-1) + ")"
				if _, err := tx.ExecContext(ctx, j.d.bind(stmt), args...); err != nil {
					return err
				}
			}
			return nil
		})
	})
}

// eventsOfRow gives the events that a row holds.
func eventsOfRow(r *engine.Row) []record.Event {
	var out []record.Event
	if r.Decision.Seq != 0 {
		out = append(out, record.Event{Slot: r.Slot, Kind: record.KindDecision, Gid: r.Gid, Epoch: r.DecisionEpoch, Head: r.Decision, Body: r.Closed})
	}
	if r.Finish.Seq != 0 {
		out = append(out, record.Event{Slot: r.Slot, Kind: record.KindFinish, Gid: r.Gid, Epoch: r.FinishEpoch, Head: r.Finish, Body: r.Progress})
	}
	return out
}
