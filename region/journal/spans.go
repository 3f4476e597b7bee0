package journal

import (
	"context"
	"database/sql"
	"fmt"
	"math/bits"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

// This file reads parts of many chains with one statement.

// Span is the events of one chain with numbers from After+1 to Last.
type Span struct {
	Origin, Slot int
	After, Last  uint64
}

// spanEvents is what the journal has of a span, in order. There may be gaps.
type spanEvents struct {
	events  []record.Event
	trimmed []bool
	// err reports a damaged row. It does not affect other spans.
	err error
}

func (j *database) readSpans(ctx context.Context, spans []Span) ([]spanEvents, error) {
	atOnce := 128 // MySQL's statement grows with each span.
	if j.d.numbered || j.d == sqliteDialect {
		atOnce = slot.Count
	}
	found := make([]spanEvents, len(spans))
	for first := 0; first < len(spans); first += atOnce {
		query, args := j.selectSpans(spans[first:min(first+atOnce, len(spans))])
		err := j.eachRow(ctx, query, args, func(rows *sql.Rows) error {
			var position, body int
			var kind, epoch int64
			var chain, gid []byte
			var e record.Event
			if err := rows.Scan(&position, &e.Head.Seq, &kind, &epoch, &chain, &gid, &body, &e.Body); err != nil {
				return err
			}
			e.Slot, e.Kind, e.Epoch, e.Gid = spans[first+position].Slot, record.Kind(kind), uint64(epoch), txn.Gid(gid)
			copy(e.Head.Chain[:], chain)
			span := &found[first+position]
			span.events = append(span.events, e)
			span.trimmed = append(span.trimmed, body == 0)
			if len(chain) != len(e.Head.Chain) {
				span.err = fmt.Errorf("event %d of slot %d: %w: its chain has %d bytes", e.Head.Seq, e.Slot, record.ErrCorrupt, len(chain))
			}
			return nil
		})
		if err != nil {
			return nil, fmt.Errorf("read %d chains in the journal at %s: %w", len(spans), j.where, err)
		}
	}
	return found, nil
}

// selectSpans returns selectChain for each span, with the span's position as the first column.
func (j *database) selectSpans(spans []Span) (string, []any) {
	chain := strings.TrimSuffix(selectChain, "ORDER BY seq")
	filled := func(values ...any) string {
		query := chain
		for _, value := range slices.Repeat(values, 3) {
			query = strings.Replace(query, "?", fmt.Sprint(value), 1)
		}
		return query
	}
	if j.d == sqliteDialect { // The statement is always the same, so it is compiled once.
		rows := make([]string, len(spans))
		for i, s := range spans {
			rows[i] = fmt.Sprintf("[%d,%d,%d,%d]", s.Slot, int64(s.After), int64(s.Last), s.Origin)
		}
		const wanted = "WITH w (i, n, low, high, source) AS MATERIALIZED (SELECT key, value ->> 0, value ->> 1, value ->> 2, value ->> 3 FROM json_each(?)) "
		joined := strings.NewReplacer("SELECT ", "SELECT w.i, ", "FROM ", "FROM w CROSS JOIN ").Replace(filled("w.n", "w.low", "w.high", "w.source"))
		return wanted + joined + "ORDER BY seq", []any{"[" + strings.Join(rows, ",") + "]"}
	}
	if !j.d.numbered {
		parts := make([]string, len(spans))
		for i, s := range spans {
			parts[i] = strings.ReplaceAll(filled(s.Slot, s.After, s.Last, s.Origin), "SELECT ", fmt.Sprintf("SELECT %d, ", i))
		}
		return strings.Join(parts, " UNION ALL ") + " ORDER BY seq", nil
	}
	var columns [4][]int64
	for _, s := range spans {
		for i, value := range []int64{int64(s.Slot), int64(s.After), int64(s.Last), int64(s.Origin)} {
			columns[i] = append(columns[i], value)
		}
	}
	// The comment renews the plan, as in selectByGid.
	query := fmt.Sprintf(`SELECT w.i - 1, found.* FROM unnest($1::int[], $2::bigint[], $3::bigint[], $4::int[]) WITH ORDINALITY AS w (n, low, high, source, i),
		LATERAL (%s OFFSET 0) AS found ORDER BY found.seq /* plan %d */`, filled("w.n", "w.low", "w.high", "w.source"), bits.Len64(j.lookups.Load()|255))
	return query, []any{columns[0], columns[1], columns[2], columns[3]}
}

func (j *database) eachRow(ctx context.Context, query string, args []any, visit func(*sql.Rows) error) error {
	return sqlrows.Each(ctx, j.read, j.d.bind(query), args, visit)
}

// contiguous returns the events up to the first gap or trimmed body. It returns ErrTrimmed if the first body is trimmed.
func (s spanEvents) contiguous(after uint64) ([]record.Event, error) {
	if s.err != nil {
		return nil, s.err
	}
	for i, e := range s.events {
		switch {
		case e.Head.Seq != after+1+uint64(i), s.trimmed[i] && i > 0:
			return s.events[:i], nil
		case s.trimmed[i]:
			return nil, fmt.Errorf("event %d of slot %d, origin %d, %q: %w", e.Head.Seq, e.Slot, e.Origin(), string(e.Gid), ErrTrimmed)
		}
	}
	return s.events, nil
}
