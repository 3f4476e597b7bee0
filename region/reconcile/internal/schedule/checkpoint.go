package schedule

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/journal"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/compare"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
)

// Checkpoint is how far everything was looked at.
type Checkpoint struct {
	To    int64  `json:"to"` // unix ms: what finished before it was judged, but for Again
	At    int64  `json:"at"` // when that was
	Looks uint64 `json:"looks"`
	// Again are the times before To that are still to be looked at.
	Again []Due `json:"again,omitempty"`
	// Second is down to where (unix ms) the second pass has come, which began at Began; Passed is when the last one that came to its end
	// had begun: what was damaged before was found.
	Second int64 `json:"second,omitempty"`
	Began  int64 `json:"began,omitempty"`
	Passed int64 `json:"passed,omitempty"`
	// PassedMillis is how long the last complete second pass took.
	PassedMillis int64 `json:"passed_ms,omitempty"`
	// Sweeps has the progress over balances, by REGION/PARTICIPANT.
	Sweeps map[string]Sweep `json:"sweeps,omitempty"`
	// Baseline is nil unless the watch has a Memory.
	Baseline *Baseline `json:"baseline,omitempty"`
	// Changed covers the transactions whose postings changed after they were verified, until they are compared again.
	// Baseline no longer shows those changes, so a watch that takes it over must take these too.
	Changed []messages.Span `json:"changed,omitempty"`
	// Books is since when the whole books of every participant were checked, unix ms.
	Books int64 `json:"books,omitempty"`
	// Passes has the progress over replicated accounts, by participant.
	Passes map[string]compare.AccountPass `json:"passes,omitempty"`
	// Excluded describes the data that the latest scans have not compared, although VerifiedTo has advanced.
	Excluded []string `json:"excluded,omitempty"`

	rev int64
}

// VerifiedTo returns the Unix time in milliseconds before which every finished transaction has been compared, or 0.
func (c *Checkpoint) VerifiedTo() int64 {
	if c.At == 0 {
		return 0
	}
	verified := c.To
	for _, d := range c.Again {
		verified = min(verified, max(d.From, d.Done))
		if d.Left.To > 0 {
			verified = min(verified, d.Left.From)
		}
	}
	return verified
}

// FutureMargin is how far a checkpoint may be ahead of a clock, because another machine has written it.
const FutureMargin = 30 * time.Second

func (c *Checkpoint) isInFuture(now time.Time) bool {
	return max(c.To, c.At, c.Began) > now.Add(FutureMargin).UnixMilli()
}

// restarted replaces a checkpoint that a wrong clock has written. Its windows may have been compared before their transactions existed.
// from is where a first scan would start.
func (c *Checkpoint) restarted(from int64, now time.Time) Checkpoint {
	// The same clock may have given that start. The second pass, which also starts again, covers older transactions.
	to := min(c.To, from, now.Add(-time.Hour).UnixMilli())
	if verified := c.VerifiedTo(); verified > 0 {
		to = min(to, verified)
	}
	return Checkpoint{To: to, Looks: c.Looks, rev: c.rev}
}

// SecondPassTime returns how long the last pass over older transactions took, or how long the current one has run if that is longer.
func (c *Checkpoint) SecondPassTime(now time.Time) time.Duration {
	millis := c.PassedMillis
	if c.Passed != c.Began {
		millis = max(millis, now.UnixMilli()-c.Began)
	}
	return time.Duration(millis) * time.Millisecond
}

// heads are how far each region's own chains were seen when the checkpoint was written: what is past them and finished before it came
// late. Older ones have more looked at again, and leave nothing out.
type heads struct {
	by    map[string]*journal.Heads
	rev   int64
	saved time.Time
}

const (
	watchTable = "drift-watch"
	watchKey   = "all"
	headsKey   = "heads"
	// headsEvery is how often heads are written: they are some kilobytes, a checkpoint is a line.
	headsEvery = time.Minute
)

// LoadCheckpoint reads how far was looked; To is 0 where nobody has.
func LoadCheckpoint(ctx context.Context, a *arbiter.Arbiter) (Checkpoint, error) {
	return LoadNamedCheckpoint(ctx, a, "")
}

// LoadNamedCheckpoint is LoadCheckpoint for the watches with that Name.
func LoadNamedCheckpoint(ctx context.Context, a *arbiter.Arbiter, name string) (Checkpoint, error) {
	var c Checkpoint
	rev, err := read(ctx, a, path.Join(name, watchKey), &c)
	c.rev = rev
	return c, err
}

func read(ctx context.Context, a *arbiter.Arbiter, key string, into any) (rev int64, err error) {
	row, err := a.GetJSON(ctx, watchTable, key, into)
	return row.Rev, err
}

// load reads the checkpoint and the heads. The heads are read first: older ones do no harm.
func (w *Scheduler) load(ctx context.Context) error {
	h := heads{by: map[string]*journal.Heads{}}
	var err error
	if h.rev, err = read(ctx, w.Arbiter, path.Join(w.Name, headsKey), &h.by); err != nil {
		return err
	}
	at, err := LoadNamedCheckpoint(ctx, w.Arbiter, w.Name)
	if err != nil {
		return err
	}
	var inherited []messages.Span
	if w.Survivors || w.Interrupted != "" {
		interrupted, err := LoadNamedCheckpoint(ctx, w.Arbiter, w.Interrupted)
		if err != nil {
			return err
		}
		switch latest := withNewerBaseline(&at, &interrupted); {
		case w.Survivors: // The stored ones may be those of an earlier failover.
			at, inherited = Checkpoint{Baseline: latest.Baseline, rev: at.rev}, latest.Changed
			clear(h.by)
		case latest == &interrupted:
			inherited = latest.Changed
		}
	}
	if at.isInFuture(time.Now()) {
		at = at.restarted(w.From, time.Now())
	}
	if w.Memory != nil && at.Baseline != nil {
		w.Memory.noteSlow(at.Baseline.Slow...)
	}
	if at.To == 0 {
		at.To = w.From
	}
	if m := w.Memory; m != nil && !w.Survivors && m.revision == at.rev && m.heads != nil { // They are newer than the stored ones.
		h.by = maps.Clone(m.heads)
	}
	w.at, w.heads = at, h
	w.at.Changed = slices.Concat(at.Changed, inherited)
	for _, span := range w.withinVerified(inherited) {
		w.at.due(Due{Span: span, Next: 1})
	}
	return nil
}

// put writes a checkpoint, now and then with the heads that belong to it: both or neither.
func (w *Scheduler) put(ctx context.Context, next Checkpoint) error {
	with := w.heads.by
	// The next watch compares again what has finished since the stored heads, so that must not expire.
	if time.Since(w.heads.saved) < headsEvery && w.heads.saved.UnixMilli() > w.kept+2*headsEvery.Milliseconds() {
		with = nil
	}
	next.Changed = next.uncomparedChanges()
	rev, err := put(ctx, w.Arbiter, w.Name, &next, with, w.heads.rev)
	if err != nil {
		return err
	}
	if next.rev = rev; with != nil {
		w.heads.rev, w.heads.saved = rev, time.Now()
	}
	if w.Memory != nil && !w.Survivors {
		w.Memory.revision, w.Memory.heads = rev, maps.Clone(w.heads.by)
	}
	w.at = next
	return nil
}

func put(ctx context.Context, a *arbiter.Arbiter, name string, c *Checkpoint, by map[string]*journal.Heads, headsRev int64) (int64, error) {
	raw, err := json.Marshal(c)
	if err != nil {
		return 0, err
	}
	rows := []arbiter.In{{Table: watchTable, Row: arbiter.Row{Key: path.Join(name, watchKey), Value: raw, Rev: c.rev}}}
	if by != nil {
		if raw, err = json.Marshal(by); err != nil {
			return 0, err
		}
		rows = append(rows, arbiter.In{Table: watchTable, Row: arbiter.Row{Key: path.Join(name, headsKey), Value: raw, Rev: headsRev}})
	}
	rev, err := a.PutAll(ctx, rows...)
	if errors.Is(err, arbiter.ErrChanged) {
		err = fmt.Errorf("another drift scan is running: %w", err)
	}
	return rev, err
}

// ResetCheckpoint has the next watch begin at a time (unix ms): what finished before it and was not looked at is not looked at.
func ResetCheckpoint(ctx context.Context, a *arbiter.Arbiter, to int64) error {
	var old map[string]*journal.Heads
	rev, err := read(ctx, a, headsKey, &old)
	if err != nil {
		return err
	}
	at, err := LoadCheckpoint(ctx, a)
	if err != nil {
		return err
	}
	at.To, at.At, at.Again = to, time.Now().UnixMilli(), nil
	_, err = put(ctx, a, "", &at, map[string]*journal.Heads{}, rev)
	return err
}

// TrimCutoff returns the time before which a journal that waits for this checkpoint may drop full records.
// Those before expiredMillis are past their retention.
func (c *Checkpoint) TrimCutoff(expiredMillis int64) int64 {
	return min(expiredMillis, max(c.VerifiedTo(), expiredMillis-messages.LongestWaitForScan.Milliseconds()))
}
