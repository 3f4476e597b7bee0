package replicated

import (
	"context"
	"database/sql"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

const postingsPerPage = 4000

// PostedTo returns the accounts to which this region has posted from one time and before next, in Unix milliseconds.
// next is at most before, and less if more postings follow. Compacted postings are not included.
//
// The times are those of the processes that posted, from before their commits. A posting can therefore appear later in a recent span.
func (a *Accounts[S]) PostedTo(ctx context.Context, from, before int64) (ids []string, next int64, _ error) {
	found := map[string]bool{}
	next, err := a.store.eachPosting(ctx, barrier.Reading(a.store.barrier.DB()), from, before, postingsPerPage, func(_ barrier.BranchKey, account string) { found[account] = true })
	if err != nil {
		return nil, 0, fmt.Errorf("replicated: %w", err)
	}
	return slices.Sorted(maps.Keys(found)), next, nil
}

// allPostings is a time after every posting.
const allPostings = math.MaxInt64

// eachPosting visits about a page of the postings from one time and before another, some of them twice.
// It has visited all before next, which is less than before if more follow.
func (s *store) eachPosting(ctx context.Context, q querier, from, before int64, page int, visit func(k barrier.BranchKey, account string)) (next int64, _ error) {
	var count int
	var last int64
	read := func(from, before int64, limit string) error {
		query := "SELECT gid, branch_id, account, changed_ms FROM lockstep_entry WHERE " + s.ownRows() + " AND state = ? AND changed_ms >= ? AND changed_ms < ? ORDER BY changed_ms" + limit
		return sqlrows.Each(ctx, q, s.dialect.Q(query), []any{s.name, posted, from, before}, func(rows *sql.Rows) error {
			var k barrier.BranchKey
			var account string
			err := rows.Scan(&k.Gid, &k.Branch, &account, &last)
			visit(k, account)
			count++
			return err
		})
	}
	err := read(from, before, fmt.Sprint(" LIMIT ", page))
	if err == nil && count == page { // A page ends with a whole millisecond.
		before = last + 1
		err = read(last, before, "")
	}
	if err != nil {
		return 0, fmt.Errorf("list the postings from %d: %w", from, err)
	}
	return before, nil
}
