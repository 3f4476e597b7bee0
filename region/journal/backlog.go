package journal

import (
	"context"
	"database/sql"
	"fmt"
	"slices"

	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

// backlogPage is the number of events that one page of EachFinished reads, over all spans.
const backlogPage = 8192

// EachFinished reads the transactions that finished in some spans, in pages that cover all spans at once.
// A span is read to its end or its first gap. visit receives consecutive parts of it, so a caller can resume after an error.
func (j *database) EachFinished(ctx context.Context, spans []Span, visit func(read Span, finished []*record.Tx) error) error {
	for len(spans) > 0 {
		page := slices.Clone(spans)
		for i, span := range page {
			page[i].Last = min(span.Last, span.After+uint64(max(1, backlogPage/len(page))))
		}
		found, err := j.readSpans(ctx, page)
		if err != nil {
			return err
		}
		var rest []Span
		gids := make([][]string, len(page))
		for i, span := range spans {
			events, err := found[i].contiguous(span.After)
			if err != nil {
				return err
			}
			gids[i] = finishedGids(events)
			span.After += uint64(len(events))
			// If the page has more than was taken, the next page tells a gap from a trimmed body.
			if len(events) > 0 && span.After < span.Last && (span.After == page[i].Last || len(events) < len(found[i].events)) {
				rest = append(rest, span)
			}
			page[i].Last = span.After
		}
		if err := j.visitFinished(ctx, page, gids, visit); err != nil {
			return err
		}
		spans = rest
	}
	return nil
}

func finishedGids(events []record.Event) (gids []string) {
	for _, e := range events {
		if e.Kind == record.KindFinish {
			gids = append(gids, string(e.Gid))
		}
	}
	return gids
}

func (j *database) visitFinished(ctx context.Context, page []Span, gids [][]string, visit func(Span, []*record.Tx) error) error {
	found, err := j.GetAll(ctx, slices.Concat(gids...))
	if err != nil {
		return err
	}
	for i, span := range page {
		finished := make([]*record.Tx, len(gids[i]))
		for k, gid := range gids[i] {
			if finished[k] = found[gid]; finished[k] == nil {
				return fmt.Errorf("transaction %q left the journal at %s while its chain was read", gid, j.where)
			}
		}
		if err := visit(span, finished); err != nil {
			return err
		}
	}
	return nil
}

// GetAll is Get for many transactions. It leaves out the unknown ones.
func (j *database) GetAll(ctx context.Context, gids []string) (map[string]*record.Tx, error) {
	found, aborted := make(map[string]*record.Tx, len(gids)), false
	for chunk := range slices.Chunk(gids, statementRows) {
		keys := make([][]byte, len(chunk))
		for i, gid := range chunk {
			keys[i] = []byte(gid)
		}
		query, args := j.selectByGid(keys)
		err := j.eachRow(ctx, query, args, func(rows *sql.Rows) (err error) {
			var s stored
			if err := s.scan(rows.Scan); err != nil {
				return err
			}
			tx, err := s.tx()
			if err != nil {
				return err
			}
			found[string(s.row.Gid)] = tx
			aborted = aborted || tx.State.Phase == txn.PhaseAborted
			return nil
		})
		if err != nil {
			return nil, fmt.Errorf("read %d transactions in the journal at %s: %w", len(gids), j.where, err)
		}
	}
	if !aborted {
		return found, nil
	}
	settled, err := j.overrulings(ctx, "")
	if err != nil {
		return nil, err
	}
	for _, tx := range found {
		settled.apply(tx)
	}
	return found, nil
}
