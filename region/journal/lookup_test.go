package journal

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

func TestConcurrentLookupsShareStatementsAndGetTheirOwnRows(t *testing.T) {
	t.Parallel()
	onEach(t, func(t *testing.T, url string) {
		j, rows := open(t, url), labelledRows("g", 200)
		const written = 100
		mustAppend(t, j, rows[:written]...)
		var statements atomic.Int64
		j.all[0].gets.Fetch = func(ctx context.Context, gids []string) (map[string]*stored, error) {
			statements.Add(1)
			time.Sleep(20 * time.Millisecond) // The other lookups arrive meanwhile.
			return j.all[0].storedByGid(ctx, gids)
		}
		var lookups sync.WaitGroup
		for i, row := range rows {
			lookups.Go(func() {
				if tx, err := j.Get(t.Context(), row.Gid); err != nil || (tx != nil) != (i < written) || tx != nil && tx.State.Gid != row.Gid {
					t.Errorf("%s: %+v, %v", row.Gid, tx, err)
				}
			})
		}
		lookups.Wait()
		if n := statements.Load(); !j.all[0].d.single && (n == 0 || n > written) {
			t.Errorf("%d lookups took %d merged statements", len(rows), n)
		}
	})
}
