package journal

import (
	"fmt"
	"math"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/journal/sample"
)

func labelledRows(prefix string, n int) (rows []engine.Row) {
	var maker sample.Maker
	for i := range n {
		rows = append(rows, maker.Row(sample.Payment{
			Gid: txn.Gid(fmt.Sprintf("{t}%s%d.", prefix, i)), BegunAt: int64(1 + i), Labels: map[string]string{"order_no": fmt.Sprint(prefix, "-order-", i)},
			Branches: []txn.Branch{{ID: "1", Confirm: "http://p/c", Account: fmt.Sprintf("buyer:{user%d}", i%1024), Two: txn.OpState{Status: txn.OpDone}}},
		}))
	}
	return rows
}

func TestSearchesFindTheSameWithAndWithoutTheIndex(t *testing.T) {
	onEach(t, func(t *testing.T, url string) {
		j := open(t, url)
		mustAppend(t, j, labelledRows("g", 2100)...)
		succeed := func(_ any, err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		want := func(q txn.Search, gids string) {
			t.Helper()
			var got []string
			for cursor, more := "", true; more; more = cursor != "" {
				page, next, err := j.List(t.Context(), engine.Filter{Slot: -1, Search: q, HideTestWrites: true}, cursor, 2, 1)
				succeed(nil, err)
				for _, tx := range page {
					got = append(got, string(tx.State.Gid[3:]))
				}
				cursor = next
			}
			if strings.Join(got, "") != gids {
				t.Errorf("%+v found %v, want %s", q, got, gids)
			}
		}
		mustAppend(t, j, new(sample.Maker).Row(sample.Payment{Gid: "{t}canary-999.", Mode: txn.ModeXA, Abort: true, BegunAt: 9000}))
		for range 2 {
			want(txn.Search{Labels: map[string]string{"order_no": "g-order-7"}}, "g7.")
			want(txn.Search{Labels: map[string]string{"other": "g-order-7"}}, "")
			want(txn.Search{Account: "user0"}, "g2048.g1024.g0.")
			want(txn.Search{Text: "buyer:{user1023}"}, "g2047.g1023.")
			want(txn.Search{Text: "999."}, "g1999.g999.")
			want(txn.Search{Text: "%"}, "")
			succeed(j.UpdateSearchIndex(t.Context(), math.MaxInt64))
		}
		// The search would fail on this row if it read the block.
		succeed(j.all[0].write.Exec("UPDATE lockstep_journal SET closed = gid WHERE begun_at = 5"))
		want(txn.Search{Text: "g-order-1500"}, "g1500.")

		// SQLite gives the new rows the ids of the indexed ones.
		succeed(j.all[0].write.Exec("DELETE FROM lockstep_journal"))
		mustAppend(t, j, labelledRows("h", 1100)...)
		want(txn.Search{Text: "h-order-7"}, "h7.")

		succeed(j.Trim(t.Context(), 10_000, 0, 5000))
		succeed(j.UpdateSearchIndex(t.Context(), math.MaxInt64))
		if last, err := j.all[0].maxOf(t.Context(), "last_id", "lockstep_search"); err != nil || last != 0 {
			t.Errorf("the index outlives the records: %d, %v", last, err)
		}
	})
}

func TestTheIndexRestsOnlyBetweenBlocksOfABacklog(t *testing.T) {
	j := open(t, "sqlite:"+filepath.Join(t.TempDir(), "journal.db"))
	mustAppend(t, j, labelledRows("g", 5*blockRows)...)
	wantIndexed := func(blocks int64) {
		t.Helper()
		if last, err := j.all[0].maxOf(t.Context(), "last_id", "lockstep_search"); err != nil || last != blocks*blockRows {
			t.Errorf("the index ends at %d, want %d blocks: %v", last, blocks, err)
		}
		if _, err := j.all[0].write.Exec("DELETE FROM lockstep_search"); err != nil {
			t.Fatal(err)
		}
	}
	for settledBlocks, want := range map[int64]int{5: 4, 4: 2, 3: 0} {
		rests := 0
		if _, err := j.all[0].updateSearchIndex(t.Context(), settledBlocks*blockRows, blocksPerUpdate, func(time.Duration) { rests++ }); err != nil || rests != want {
			t.Errorf("%d old and %d new blocks: %d rests, want %d: %v", settledBlocks, 5-settledBlocks, rests, want, err)
		}
		wantIndexed(settledBlocks)
	}
	if err := j.BuildSearchIndex(t.Context()); err != nil {
		t.Fatal(err)
	}
	wantIndexed(5)
}

// BenchmarkSearchIndex indexes one block.
func BenchmarkSearchIndex(b *testing.B) {
	j := open(b, "sqlite:"+filepath.Join(b.TempDir(), "journal.db"))
	mustAppend(b, j, labelledRows("g", blockRows)...)
	for b.Loop() {
		if filter, err := j.all[0].filterOf(b.Context(), 1, blockRows); err != nil || filter == nil {
			b.Fatal(filter, err)
		}
	}
}
