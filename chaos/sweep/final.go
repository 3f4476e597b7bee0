package sweep

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/check"
	"github.com/lockstep-tx/lockstep/chaos/seed"
	"github.com/lockstep-tx/lockstep/region/delay"
)

// restLimit is how long is waited for everything to come to rest.
const restLimit = 30 * time.Second

// words are ids as they stand in a text. A composite id has commas.
var words = regexp.MustCompile(`[^\s,:;"()]+(,[^\s,:;"()]+)*`)

// rest waits until both regions have the same and nothing is open but what is a person's.
func (w *world) rest(ctx context.Context) (*reading, error) {
	for end := time.Now().Add(w.scaled(restLimit)); ; {
		r, err := w.read(ctx)
		if err != nil {
			return r, err
		}
		open := w.level(r)
		if open == "" {
			return r, nil
		}
		if time.Now().After(end) { // it is for the checkers
			w.o.Say("not at rest: %s", open)
			return r, nil
		}
		if !delay.Wait(ctx, 300*time.Millisecond) {
			return nil, ctx.Err()
		}
	}
}

// level says what is still open or on its way; "": nothing.
func (w *world) level(r *reading) string {
	for gid, rows := range r.rows {
		if (rows[0] == nil || rows[1] == nil || !rows[0].Finished || !rows[1].Finished) && !w.ours(0, gid) && !w.ours(1, gid) {
			return gid + " is not finished in both journals"
		}
	}
	for i := range r.books {
		for _, t := range r.books[i].Transfers {
			if t.State == "pending" && !w.ours(i, t.Gid) {
				return fmt.Sprintf("%s of %s is held in %s", t.Branch, t.Gid, r.books[i].Region)
			}
		}
		for gid, rows := range r.rows {
			if rows[0] == nil || rows[0].Phase != committed || w.ours(i, gid) {
				continue
			}
			if posted := r.by[i].posted(gid); posted < branches {
				return fmt.Sprintf("%s has %d branches posted in %s", gid, posted, r.books[i].Region)
			}
		}
	}
	return ""
}

// undo plays the person for what waits for one, so that everything is right at the end: what was never tried is confirmed by the
// product's own command, and the rest is taken away where it came from. It gives what could not be undone.
func (w *world) undo(ctx context.Context) error {
	for _, s := range w.seeds {
		if !s.class.person || !s.Clean.IsZero() {
			continue
		}
		at := w.index(s.Region)
		if s.Class != seed.D13 {
			if err := w.tables[at].Undo(ctx, s.Planted); err != nil {
				return fmt.Errorf("undo %s: %w", s.ID, err)
			}
			continue
		}
		if s.Finding == "" {
			continue // it is missed, and stays for the checkers to see
		}
		if out, err := w.d.Tool(ctx, "drift", "decide", s.Finding, "--context", w.d.Regions[0].File, "--repair", "confirm", "--reason", "the account has the money"); err != nil {
			return fmt.Errorf("drift decide %s of %s: %w: %s", s.Finding, s.ID, err, out)
		}
		s.Decided++
	}
	return nil
}

// final counts at rest, when a person has decided what waited for one: the product has nothing more to find, and the suite's own
// checkers see nothing at all.
func (w *world) final(ctx context.Context) error {
	r, err := w.rest(ctx)
	if err != nil {
		return err
	}
	w.remember()
	if err := w.judge(ctx, r); err != nil {
		return err
	}
	if err := w.undo(ctx); err != nil {
		return err
	}
	if r, err = w.rest(ctx); err != nil {
		return err
	}
	if err := w.look(ctx); err != nil {
		return err
	}
	for s, still := range w.found {
		for _, f := range still {
			if !s.Found.IsZero() { // else it was missed until now, and is there
				raw, _ := json.Marshal(f) // texts and a number
				w.false[f.ID] = string(raw)
			}
		}
	}
	w.count(r)
	return nil
}

// count has the suite's checkers look at the whole.
func (w *world) count(r *reading) {
	retried := map[string]bool{} // by a person: that they were tried once, no row says any more
	for _, s := range w.seeds {
		if s.Decided > 0 {
			retried[s.Gid] = true
			for gid := range s.gids {
				retried[gid] = true
			}
		}
	}
	e := &check.Evidence{Opened: w.d.Opened, Ops: w.log.Ops(), Books: r.books[:], Events: r.events}
	for _, gid := range slices.Sorted(maps.Keys(r.rows)) {
		for _, d := range r.rows[gid] {
			if d != nil {
				e.Decided = append(e.Decided, *d)
			}
		}
	}
	for _, c := range check.Whole(e) {
		for _, text := range c.Violations {
			if c.ID != "I5" || !slices.ContainsFunc(words.FindAllString(text, -1), func(word string) bool { return retried[word] }) {
				w.spoiled[c.ID+": "+text] = true
			}
		}
	}
}
