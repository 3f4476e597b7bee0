package journal

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

// searchPageTime is how long a search runs before it returns a cursor to continue from.
const searchPageTime = time.Second

// gidContains is a condition with one parameter of bytes.
func (d *dialect) gidContains() string {
	if d.name == "postgres" {
		return "position(?::bytea IN gid) > 0"
	}
	return "instr(gid, ?) > 0"
}

// searchPage walks down the ids and decodes the rows that the index cannot exclude.
type searchPage struct {
	// rest has the other filters. Its field below is the cursor, and 0 at the end.
	rest  listing
	query *txn.Search
	limit int
	until time.Time
	found []listedRow
}

func (j *database) search(ctx context.Context, rest listing, f *engine.Filter, limit int) (listPage, error) {
	p := &searchPage{rest: rest, query: &f.Search, limit: limit, until: time.Now().Add(searchPageTime)}
	p.rest.want = fetchRows
	var blocks []indexedBlock
	for {
		var err error
		if len(blocks) == 0 {
			blocks, err = j.blocksFrom(ctx, p.rest.below-1)
		}
		if err == nil {
			err = p.step(ctx, blocks)
		}
		if err != nil {
			return listPage{}, fmt.Errorf("search the journal at %s: %w", j.where, err)
		}
		for len(blocks) > 0 && blocks[0].first >= p.rest.below {
			blocks = blocks[1:]
		}
		if p.rest.below == 0 || len(p.found) == limit || time.Now().After(p.until) {
			break
		}
	}
	return j.overrulePage(ctx, listPage{p.found, p.rest.below}, f.Phases)
}

// step lowers the cursor by at most one batch of rows.
func (p *searchPage) step(ctx context.Context, blocks []indexedBlock) error {
	batch := p.rest
	if len(blocks) == 0 {
		if err := batch.run(ctx); err != nil {
			return err
		}
		return p.collect(batch.found, 0)
	}
	block := blocks[0]
	if block.last+1 < batch.below {
		block = indexedBlock{first: block.last + 1} // the rows above it have no filter
	}
	if block.terms.lacks(p.query.Account) || slices.ContainsFunc(slices.Collect(maps.Values(p.query.Labels)), block.terms.lacks) {
		return p.collect(nil, block.first)
	}
	rows := condition{"id >= ? AND id < ?", []any{block.first, batch.below}}
	if _, value, _ := strings.Cut(p.query.Text, "="); block.terms.lacks(p.query.Text) && (value == "" || block.terms.lacks(value)) {
		rows.and(batch.j.d.gidContains(), []byte(p.query.Text))
	}
	if err := batch.read(ctx, rows); err != nil {
		return err
	}
	return p.collect(batch.found, block.first)
}

// collect keeps the matches of a batch. A short batch has every candidate down to the id first.
func (p *searchPage) collect(batch []stored, first int64) error {
	for i := range batch {
		if len(p.found) == p.limit {
			return nil
		}
		tx, err := batch[i].tx()
		if err != nil {
			return err
		}
		if p.query.Matches(&tx.State) {
			p.found = append(p.found, listedRow{batch[i].id, tx})
		}
		p.rest.below = batch[i].id
	}
	if len(batch) < p.rest.want {
		p.rest.below = first
	}
	return nil
}
