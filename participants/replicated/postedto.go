package replicated

import (
	"context"
	"database/sql"
	"fmt"
	"maps"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/bulk"
)

const postingsPerPage = 4000

// PostedTo returns the accounts to which this region has posted from one time and before next, in Unix milliseconds.
// next is at most before, and less if more postings follow. Compacted postings are not included.
//
// The times are those of the processes that posted, from before their commits. A posting can therefore appear later in a recent span.
func (a *Accounts[S]) PostedTo(ctx context.Context, from, before int64) (ids []string, next int64, _ error) {
	s, found := a.store, map[string]bool{}
	var count int
	var last int64
	read := func(from, before int64, limit string) error {
		query := "SELECT account, changed_ms FROM lockstep_entry WHERE " + s.ownRows() + " AND state = ? AND changed_ms >= ? AND changed_ms < ? ORDER BY changed_ms" + limit
		return bulk.EachRow(ctx, barrier.Reading(s.barrier.DB()), s.dialect.Q(query), []any{s.name, posted, from, before}, func(rows *sql.Rows) error {
			var id string
			err := rows.Scan(&id, &last)
			found[id] = true
			count++
			return err
		})
	}
	err := read(from, before, fmt.Sprint(" LIMIT ", postingsPerPage))
	if err == nil && count == postingsPerPage { // A page ends with a whole millisecond.
		before = last + 1
		err = read(last, before, "")
	}
	if err != nil {
		return nil, 0, fmt.Errorf("replicated: list the postings from %d: %w", from, err)
	}
	return slices.Sorted(maps.Keys(found)), before, nil
}
