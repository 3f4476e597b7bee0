package journal

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/journal/sample"
)

func TestSlotGidsPagesThroughEqualDecisionNumbers(t *testing.T) {
	t.Parallel()
	onEach(t, func(t *testing.T, url string) {
		j := open(t, url)
		var want, got []txn.Gid
		n := 0
		for i, epoch := range []uint64{101, 202, 303} { // three rows share each number, so a page ends inside a tie
			rows := inSlot(&sample.Maker{Epoch: epoch}, "a", 1000*i, 400)
			mustAppend(t, j, rows...)
			for _, row := range rows {
				want, n = append(want, row.Gid), row.Slot
			}
		}
		mustAppend(t, j, inSlot(&sample.Maker{}, "b", 0, 5)...)
		pages := 0
		err := j.SlotGids(t.Context(), n, func(page []txn.Gid) { got, pages = append(got, page...), pages+1 })
		slices.Sort(got)
		slices.Sort(want)
		if err != nil || pages != 2 || !slices.Equal(got, want) {
			t.Errorf("%d of %d gids in %d pages: %v", len(got), len(want), pages, err)
		}
		for rows, wanted := range map[int]bool{0: true, len(want) - 1: true, len(want): false} {
			if exceeds, err := j.SlotExceeds(t.Context(), n, rows); err != nil || exceeds != wanted {
				t.Errorf("a slot of %d rows exceeds %d: %v, %v", len(want), rows, exceeds, err)
			}
		}
	})
}

func TestTrimRemovesCarriesAndSettledDivergence(t *testing.T) {
	t.Parallel()
	onEach(t, func(t *testing.T, url string) {
		j, ctx, future := open(t, url), t.Context(), time.Now().Add(time.Hour).UnixMilli()
		check := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		trimAndWant := func(bodies, rows int64, want [4]int) {
			t.Helper()
			_, err := j.Trim(ctx, bodies, rows, 100)
			check(err)
			var got [4]int
			for i, from := range []string{"event WHERE length(body) > 0", "event", "journal", "divergence"} {
				check(j.all[0].read.QueryRowContext(ctx, "SELECT count(*) FROM lockstep_"+from).Scan(&got[i]))
			}
			if got != want {
				t.Errorf("payloads, events, rows, divergence: %v, want %v", got, want)
			}
		}
		events, _, _, row := moved(t)
		carry := events[len(events)-2]
		check(j.AppendEvents(ctx, []record.Event{carry, events[len(events)-1]}))
		trimAndWant(future, future, [4]int{1, 2, 0, 0}) // the transaction is live

		mustAppend(t, j, row)
		check(j.all[0].put(ctx, j.all[0].write, "lockstep_divergence (origin, slot, seq, at, reason, event, gid, settled, settled_at)", "id", "", [][]any{
			{2, 1, 1, 1, "", []byte("x"), []byte("open"), "", 0},
			{2, 1, 2, 1, "", []byte("x"), []byte("settled"), "ok", 1},
			{2, 1, 3, 1, "", []byte("x"), []byte(row.Gid), "ok", 1},
		}))
		check(j.SetPublished(ctx, []Mark{{Origin: 3, Slot: row.Slot, Head: row.Finish}}))
		check(j.Acknowledge(ctx, 3, 1, map[int]uint64{row.Slot: 0}))
		trimAndWant(future, future, [4]int{1, 2, 1, 2}) // a peer lacks the finish

		check(j.Acknowledge(ctx, 3, 1, map[int]uint64{row.Slot: row.Finish.Seq}))
		trimAndWant(future, 0, [4]int{0, 2, 1, 2})
		if _, err := j.EventsAfter(ctx, 2, row.Slot, carry.Head.Seq-1, 1); !errors.Is(err, ErrTrimmed) {
			t.Errorf("reading a trimmed carry: %v", err)
		}
		trimAndWant(future, future, [4]int{0, 1, 0, 2})
		trimAndWant(future, future, [4]int{0, 1, 0, 1})
		if live, err := j.Carried(ctx, row.Slot, 102); len(live) > 0 || err != nil {
			t.Errorf("%d expired transactions count as live: %v", len(live), err)
		}
	})
}
