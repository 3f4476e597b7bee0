package conduct

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/failover"
	"github.com/lockstep-tx/lockstep/region/format"
)

const (
	archiveTable = "archive"
	archiveAct   = "archive"
)

// archiveMark is where the audit's hash chain continues after the archived lines.
type archiveMark struct {
	Version int    `json:"version"`
	Lines   int    `json:"lines"`
	Hash    string `json:"hash"`
}

func (m archiveMark) String() string { return fmt.Sprintf("lines up to %d, hash %s", m.Lines, m.Hash) }

func (m archiveMark) covers(row arbiter.Row) bool {
	return m.Lines > 0 && row.Key <= fmt.Sprintf("%012d", m.Lines)
}

func (c *Conductor) archived(ctx context.Context) (mark archiveMark, row arbiter.Row, err error) {
	if row, err = c.Arbiter.Get(ctx, archiveTable, auditTable); err != nil || row.Rev == 0 {
		return mark, row, err
	}
	if err = format.Archive.CheckJSON("", row.Value); err == nil {
		err = json.Unmarshal(row.Value, &mark)
	}
	return mark, row, err
}

// Archive passes the operations and audit lines from before cutoff to save, and deletes them if it succeeds.
// The latest operation and all later lines are kept. An audit with a broken chain is refused. Archive is safe to repeat.
func (c *Conductor) Archive(ctx context.Context, cutoff time.Time, save func([]failover.Run, []Entry) error) error {
	mark, row, err := c.archived(ctx)
	if err != nil {
		return err
	}
	lines, err := c.historyAfter(ctx, mark)
	if err != nil {
		return err
	}
	runs, err := c.Runs(ctx)
	if err != nil {
		return err
	}
	before := cutoff.UnixMilli()
	if len(runs) > 0 {
		before = min(before, slices.MaxFunc(runs, func(a, b failover.Run) int { return cmp.Compare(a.BegunMillis, b.BegunMillis) }).BegunMillis)
	}
	runs = slices.DeleteFunc(runs, func(r failover.Run) bool { return r.EndedMillis == 0 || max(r.BegunMillis, r.EndedMillis) >= before })
	for i, line := range lines {
		at, err := time.Parse(time.RFC3339Nano, line.At)
		if err != nil {
			return fmt.Errorf("audit line %d: %w", mark.Lines+i+1, err)
		}
		if at.UnixMilli() >= before {
			lines = lines[:i]
			break
		}
	}
	if err := save(runs, lines); err != nil {
		return err
	}
	if len(lines) > 0 {
		mark = archiveMark{format.Archive.Version, mark.Lines + len(lines), lines[len(lines)-1].Hash}
		if row.Value, err = json.Marshal(mark); err != nil {
			return err
		}
		if _, err := c.record(ctx, c.line(archiveAct, mark.String(), "", time.Now()), arbiter.In{Table: archiveTable, Row: row}); err != nil {
			return err
		}
	}
	saved := map[string]bool{}
	for _, r := range runs {
		saved[runKey(r.Plan.ID)] = true
	}
	return errors.Join(c.deleteRows(ctx, auditTable, mark.covers), c.deleteRows(ctx, opTable, func(row arbiter.Row) bool { return saved[row.Key] }))
}

func (c *Conductor) deleteRows(ctx context.Context, table string, matches func(arbiter.Row) bool) error {
	rows, err := c.Arbiter.List(ctx, table, "")
	if err != nil {
		return err
	}
	var group errgroup.Group
	group.SetLimit(64)
	for _, row := range rows {
		if matches(row) {
			group.Go(func() error { return c.Arbiter.Delete(ctx, table, row.Key, row.Rev) })
		}
	}
	return group.Wait()
}
