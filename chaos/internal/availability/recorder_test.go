package availability

import (
	"errors"
	"io"
	"reflect"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/check"
	"github.com/lockstep-tx/lockstep/chaos/history"
	"github.com/lockstep-tx/lockstep/region/failover"
	"github.com/lockstep-tx/lockstep/region/reconcile"
)

func TestAWindowLeavesOutPreparationAndChecks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r Recorder
		r.Reset()
		err := r.During("cut", func() error {
			time.Sleep(time.Second)
			r.Inject("cut")
			time.Sleep(time.Second)
			r.Heal("cut")
			time.Sleep(time.Second)
			return nil
		})
		if err != nil || !errors.Is(r.During("cut", func() error { return io.EOF }), io.EOF) {
			t.Fatalf("During does not return its fault's result: %v", err)
		}
		if got, want := r.Trace().Windows, []check.Window{{Fault: "cut", Injected: 1e9, Healed: 2e9}, {Fault: "cut", Injected: 3e9}}; !reflect.DeepEqual(got, want) {
			t.Errorf("got %+v, want %+v", got, want)
		}
	})
}

func TestOnlyThisScenariosReactionsAreMarked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r Recorder
		r.Reset()
		now, plan := time.Now().UnixMilli(), failover.Plan{Kind: failover.Forced, From: "east", To: "west", Slots: []int{1, 2}}
		r.MarkMoves([]failover.Run{{Plan: plan, Status: failover.Done, BegunMillis: now - 9, EndedMillis: now - 1}, {Plan: plan, Status: failover.Done, BegunMillis: now + 3, EndedMillis: now + 5}})
		found := reconcile.Finding{Class: "D5", Region: "west", FoundMillis: now + 2}
		r.MarkFindings([]reconcile.Finding{found, {FoundMillis: now - 1}, found})
		want := []history.Mark{{Kind: history.MarkDrift, Text: "drift found (2): D5 in west", Start: 2e6, End: 2e6}, {Kind: history.MarkMove, Text: "failover east to west: 2 slots, done", Start: 3e6, End: 5e6}}
		if got := r.Trace().Marks; !slices.Equal(got, want) {
			t.Errorf("got %+v, want %+v", got, want)
		}
	})
}
