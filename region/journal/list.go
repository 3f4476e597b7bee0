package journal

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

// Bounds of the ways in which a listing may go; tests make them small.
var (
	// window is how many ids the first look downwards from the cursor covers; each further one covers twice as many.
	window int64 = 20_000
	// indexed is how many rows an index may find before going through the ids is the better way.
	indexed = 20_000
	// windowsMax is how many ids are looked through before the index on finished_at is asked all the same.
	windowsMax int64 = 1_000_000
	// fetchRows is how many rows are read at a time by their ids.
	fetchRows = 200
)

// skewMax is by how much a transaction may seem to have finished before it began, by two coordinators' clocks.
const skewMax = 24 * time.Hour

// condition is a part of a WHERE clause.
type condition struct {
	sql  string
	args []any
}

func (c *condition) and(sql string, args ...any) {
	c.sql += " AND " + sql
	c.args = append(c.args, args...)
}

// list returns a page of the rows below an id.
//
// A page reads from the cursor downwards by id, so that its cost does not depend on how deep it is. Where that finds
// little, the indexes are asked: by gid for a prefix that few have, by phase and mode where either is given, by
// finished_at when most rows are older than visibleSince. What is left to cost a look at every row that is visible is a
// filter by slot or by the time of begin that almost nothing matches: half a second per million rows, 2.5 s on MariaDB.
//
// Measured on two cores with a million rows: a page by phase or mode takes at most 1.5 ms on each of the three databases,
// and the index for it costs 1.3 to 1.5 µs per row appended (PostgreSQL 1.4 of 11, MariaDB 1.5 of 22, SQLite 1.3 of 15):
// less than a hundredth of what a transaction costs its coordinator.
func (j *database) list(ctx context.Context, f engine.Filter, below int64, limit int, visibleSince int64) (listPage, error) {
	byRow, overruled, err := j.withOverruled(ctx, f)
	if err != nil {
		return listPage{}, err
	}
	match, possible := matching(&byRow, visibleSince)
	if !possible || limit <= 0 {
		return listPage{}, nil
	}
	if overruled.sql != "" {
		match.and(overruled.sql, overruled.args...)
	}
	if f.HideTestWrites {
		match.and("NOT (mode = ? AND phase = ? AND "+j.d.gidContains()+")", int64(txn.ModeXA), int64(txn.PhaseAborted), []byte(engine.TestWriteMark))
	}
	l := &listing{j: j, match: match, below: below, want: limit + 1, prefix: f.GidPrefix}
	l.finishedSince = visibleSince
	if f.Mode != 0 || len(f.Phases) > 0 {
		l.kinds = kindsOf(&byRow)
	}
	if f.BegunAfter > 0 {
		l.finishedSince = max(l.finishedSince, f.BegunAfter-skewMax.Milliseconds())
	}
	if !f.Search.Empty() {
		return j.search(ctx, *l, &f, limit)
	}
	if err := l.run(ctx); err != nil {
		return listPage{}, fmt.Errorf("list the journal at %s: %w", j.where, err)
	}
	var page listPage
	if len(l.found) > limit {
		l.found = l.found[:limit]
		page.next = l.found[limit-1].id
	}
	for i := range l.found {
		tx, err := l.found[i].tx()
		if err != nil {
			return listPage{}, fmt.Errorf("list the journal at %s: %w", j.where, err)
		}
		page.rows = append(page.rows, listedRow{l.found[i].id, tx})
	}
	return j.overrulePage(ctx, page, f.Phases)
}

// matching gives the condition of a filter, which begins with AND; false where nothing finished can match.
func matching(f *engine.Filter, visibleSince int64) (condition, bool) {
	c := condition{}
	if f.StuckFails > 0 || f.Stopped || f.InDoubt {
		return c, false
	}
	c.and("finish_seq IS NOT NULL")
	if len(f.Phases) > 0 {
		var in []string
		for _, p := range f.Phases {
			if p.Finished() {
				in = append(in, strconv.Itoa(int(p)))
			}
		}
		if len(in) == 0 {
			return c, false
		}
		c.and("phase IN (" + strings.Join(in, ", ") + ")")
	}
	if f.Mode != 0 {
		c.and("mode = ?", int64(f.Mode))
	}
	if f.Slot >= 0 {
		c.and("slot = ?", int64(f.Slot))
	}
	if f.BegunAfter > 0 {
		c.and("begun_at >= ?", f.BegunAfter)
	}
	if f.BegunBefore > 0 {
		c.and("begun_at <= ?", f.BegunBefore)
	}
	if visibleSince > 0 {
		c.and("finished_at >= ?", visibleSince)
	}
	if p := withPrefix(f.GidPrefix); p.sql != "" {
		c.and(p.sql, p.args...)
	}
	return c, true
}

// kind is a phase and a mode: the index has a run of ids for each.
type kind struct {
	phase txn.Phase
	mode  txn.Mode
}

// kindsOf lists the kinds of finished transactions that a filter lets through.
func kindsOf(f *engine.Filter) []kind {
	var kinds []kind
	for _, p := range []txn.Phase{txn.PhaseCommitted, txn.PhaseAborted} {
		for _, m := range txn.Modes {
			if (len(f.Phases) == 0 || slices.Contains(f.Phases, p)) && (f.Mode == 0 || f.Mode == m) {
				kinds = append(kinds, kind{p, m})
			}
		}
	}
	return kinds
}

// withPrefix is a range of gids as bytes: it knows no pattern's special characters.
func withPrefix(prefix string) condition {
	if prefix == "" {
		return condition{}
	}
	c := condition{"gid >= ?", []any{[]byte(prefix)}}
	for n := len(prefix) - 1; n >= 0; n-- {
		if prefix[n] != 0xff {
			end := []byte(prefix[:n+1])
			end[n]++
			c.and("gid < ?", end)
			break
		}
	}
	return c
}

// listing is one page being found.
type listing struct {
	j             *database
	match         condition
	below         int64 // rows of this id and above are done
	want          int
	prefix        string
	finishedSince int64  // no row finished before it matches; 0 where that is not known
	kinds         []kind // nil: phase and mode do not matter
	found         []stored
}

func (l *listing) missing() int { return l.want - len(l.found) }

func (l *listing) run(ctx context.Context) error {
	if l.prefix != "" {
		if done, err := l.fewBy(ctx, "", withPrefix(l.prefix)); done || err != nil {
			return err
		}
	}
	var low, high *int64
	q := "SELECT (SELECT min(id) FROM lockstep_journal), (SELECT max(id) FROM lockstep_journal)"
	if err := l.j.read.QueryRowContext(ctx, q).Scan(&low, &high); err != nil {
		return err
	}
	if low == nil || high == nil {
		return nil
	}
	l.below = min(l.below, *high+1)
	if l.kinds != nil {
		if done, err := l.byKind(ctx); done || err != nil {
			return err
		}
	}
	span, looked := window, int64(0)
	for l.missing() > 0 && l.below > *low {
		from := max(l.below-span, *low)
		if err := l.read(ctx, condition{"id >= ? AND id < ?", []any{from, l.below}}); err != nil {
			return err
		}
		looked += l.below - from
		l.below = from
		if l.finishedSince > 0 && l.missing() > 0 {
			recent := condition{"body IN (0, 1) AND finished_at >= ?", []any{l.finishedSince}}
			if looked <= window {
				if done, err := l.fewBy(ctx, l.j.d.byFinish, recent); done || err != nil {
					return err
				}
			} else if looked >= windowsMax {
				return l.allBy(ctx, l.j.d.byFinish, recent)
			}
		}
		span *= 2
	}
	return nil
}

// byKind goes down from the cursor through the rows of the kinds wanted, and through no others. It gives up, where it is,
// when the rest of the filter turns most of them away: false.
func (l *listing) byKind(ctx context.Context) (bool, error) {
	for n, looked := l.missing(), 0; looked <= indexed; n = max(n, fetchRows) {
		var ids []int64
		for _, k := range l.kinds { // one by one: SQLite sorts the whole of a UNION
			of, err := l.ids(ctx, "SELECT id FROM lockstep_journal"+l.j.d.byKind+" WHERE finish_seq IS NOT NULL AND phase = ? AND mode = ? AND id < ? ORDER BY id DESC LIMIT ?",
				[]any{int64(k.phase), int64(k.mode), l.below, n})
			if err != nil {
				return false, err
			}
			ids = append(ids, of...)
		}
		slices.Sort(ids)
		slices.Reverse(ids)
		ids = ids[:min(n, len(ids))]
		if err := l.fetch(ctx, ids); err != nil {
			return false, err
		}
		if len(ids) < n || l.missing() <= 0 {
			return true, nil
		}
		l.below = ids[n-1] // fetch has sorted them: the newest first
		looked += n
		n *= 2
	}
	return false, nil
}

// read finds rows of one condition, the newest first.
func (l *listing) read(ctx context.Context, c condition) error {
	args := append(append([]any{}, c.args...), l.match.args...)
	return sqlrows.Each(ctx, l.j.read, l.j.d.bind(selectRow+l.j.d.byID+"WHERE "+c.sql+l.match.sql+" ORDER BY id DESC LIMIT ?"), append(args, l.missing()), func(rows *sql.Rows) error {
		var s stored
		if err := s.scan(rows.Scan); err != nil {
			return err
		}
		l.found = append(l.found, s)
		return nil
	})
}

// fewBy completes the page from the rows that an index finds, if those are few; false when they are many.
func (l *listing) fewBy(ctx context.Context, index string, c condition) (bool, error) {
	ids, err := l.ids(ctx, "SELECT id FROM lockstep_journal"+index+" WHERE "+c.sql+" LIMIT ?", append(c.args, indexed+1))
	if err != nil || len(ids) > indexed {
		return false, err
	}
	return true, l.fetch(ctx, ids)
}

// allBy completes the page from an index, however many rows it finds.
func (l *listing) allBy(ctx context.Context, index string, c condition) error {
	args := append(append(append([]any{}, c.args...), l.below), l.match.args...)
	ids, err := l.ids(ctx, "SELECT id FROM lockstep_journal"+index+" WHERE "+c.sql+" AND id < ?"+l.match.sql+" ORDER BY id DESC LIMIT ?",
		append(args, l.missing()))
	if err != nil {
		return err
	}
	return l.fetch(ctx, ids)
}

func (l *listing) ids(ctx context.Context, query string, args []any) ([]int64, error) {
	return sqlrows.Column[int64](ctx, l.j.read, l.j.d.bind(query), args...)
}

// fetch reads those of the ids that lie below the cursor and match, the newest first, until the page is full.
func (l *listing) fetch(ctx context.Context, ids []int64) error {
	slices.Sort(ids)
	slices.Reverse(ids)
	ids = slices.DeleteFunc(ids, func(id int64) bool { return id >= l.below })
	for chunk := range slices.Chunk(ids, fetchRows) {
		if l.missing() <= 0 {
			break
		}
		c := condition{"id IN (?" + strings.Repeat(", ?", len(chunk)-1) + ")", nil}
		for _, id := range chunk {
			c.args = append(c.args, id)
		}
		if err := l.read(ctx, c); err != nil {
			return err
		}
	}
	return nil
}
