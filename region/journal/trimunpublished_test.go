package journal

import (
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/record"
)

func TestTrimKeepsWhatOnlyAPeerHasReceived(t *testing.T) {
	t.Parallel()
	onEach(t, func(t *testing.T, url string) {
		j, ctx, future := open(t, url), t.Context(), time.Now().Add(time.Hour).UnixMilli()
		check := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		trimAndWant := func(want [2]int) {
			t.Helper()
			_, err := j.Trim(ctx, future, 0, 100)
			check(err)
			var got [2]int
			for i, from := range []string{"event WHERE length(body) > 0", "journal WHERE body = 1"} {
				check(j.all[0].read.QueryRowContext(ctx, "SELECT count(*) FROM lockstep_"+from).Scan(&got[i]))
			}
			if got != want {
				t.Errorf("whole carries and rows: %v, want %v", got, want)
			}
		}
		events, _, _, row := moved(t)
		carry, finisher := events[len(events)-2], int(row.FinishEpoch%100)
		check(j.AppendEvents(ctx, []record.Event{carry}))
		mustAppend(t, j, row)
		for _, origin := range []int{carry.Origin(), finisher} {
			check(j.Acknowledge(ctx, origin, 9, map[int]uint64{row.Slot: 1000}))
		}
		publish := func(origin int, seq uint64) {
			check(j.SetPublished(ctx, []Mark{{Origin: origin, Slot: row.Slot, Head: record.Head{Seq: seq}}}))
		}

		trimAndWant([2]int{1, 1})
		publish(carry.Origin(), carry.Head.Seq-1)
		publish(finisher, row.Finish.Seq)
		trimAndWant([2]int{1, 0})
		publish(carry.Origin(), carry.Head.Seq)
		trimAndWant([2]int{0, 0})
	})
}
