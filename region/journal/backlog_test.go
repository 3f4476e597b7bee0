package journal

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/journal/sample"
	"github.com/lockstep-tx/lockstep/region/slot"
)

func TestABacklogOfAllSlotsResumesAfterAFailureAndStopsAtAGap(t *testing.T) {
	t.Parallel()
	onEach(t, func(t *testing.T, url string) {
		j, maker := open(t, url), &sample.Maker{Epoch: 102}
		var rows []engine.Row
		want, got := map[txn.Gid]int{}, map[txn.Gid]int{}
		for i := range 20 {
			for _, tag := range []string{"{a}", "{b}", "{gap}"} {
				row := maker.Row(sample.Payment{Gid: txn.Gid(fmt.Sprint(tag, i)), BegunAt: begin, Abort: i == 3})
				if tag != "{gap}" || i != 10 {
					rows = append(rows, row)
				}
				if tag != "{gap}" || i < 10 {
					want[row.Gid] = 1
				}
			}
		}
		if err := j.Append(t.Context(), rows); err != nil {
			t.Fatal(err)
		}
		var read [slot.Count]uint64
		interrupted := errors.New("interrupted")
		for _, failure := range []error{interrupted, nil} {
			var spans []Span
			for n, after := range read {
				spans = append(spans, Span{Origin: 2, Slot: n, After: after, Last: math.MaxInt64})
			}
			err := j.EachFinished(t.Context(), spans, func(part Span, finished []*record.Tx) error {
				if failure != nil && part.After > 0 {
					return failure
				}
				for _, tx := range finished {
					got[tx.State.Gid]++
				}
				read[part.Slot] = part.Last
				return nil
			})
			if !errors.Is(err, failure) || len(got) == 0 {
				t.Fatalf("got %v after %d transactions, want %v", err, len(got), failure)
			}
		}
		if !maps.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	})
}
