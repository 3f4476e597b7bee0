package callcount

import (
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockstep-tx/lockstep/region/survival"
)

func TestACallIsLateWhileItWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c Counter
		key := Key{survival.Participant, "east", "ledger"}
		expect := func(when string, want survival.Calls) {
			t.Helper()
			if got := c.Parts()[0].Calls; got != want {
				t.Errorf("%s: got %+v, want %+v", when, got, want)
			}
		}
		hung := c.Begin(key)
		c.Begin(key).End(Succeeded)
		c.Begin(key).End(Neutral)
		c.BeginProbe(key).End(Failed)
		c.Begin(key).End(Succeeded)
		expect("at once", survival.Calls{Timely: 2, Failed: 1, Demand: 4, Served: 2})
		time.Sleep(time.Minute)
		expect("after a minute", survival.Calls{Late: 1})
		hung.End(Succeeded)
		expect("after the stall", survival.Calls{Served: 1})
		c.Note(key, 2*time.Second, Failed)
		expect("after a timeout", survival.Calls{Late: 1, Demand: 1, Served: 1})

		time.Sleep(time.Minute)
		first, second := c.Begin(key), c.BeginProbe(key)
		time.Sleep(2 * time.Second)
		expect("in a stall", survival.Calls{Late: 2, Demand: 1, StalledMillis: 2000})
		first.End(Succeeded)
		second.End(Succeeded)
		time.Sleep(2500 * time.Millisecond)
		expect("after it", survival.Calls{Served: 1, StalledMillis: 500})
	})
}

func TestSlowReadsAmongTimelyCallsAreNoStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c Counter
		key := Key{survival.Participant, "east", "ledger"}
		defer c.Begin(key).End(Neutral)
		for range 30 {
			time.Sleep(100 * time.Millisecond)
			c.Note(key, 0, Succeeded)
			c.Note(key, 2*time.Second, Succeeded)
		}
		if got := c.Parts()[0].StalledMillis; got != 0 {
			t.Errorf("got a stall of %d ms, although a call succeeded every 100 ms", got)
		}
	})
}

func TestUsageHasOnlyTheLatestRealCalls(t *testing.T) {
	var c Counter
	c.Note(Key{Name: "retired"}, 0, Succeeded)
	for range usageCalls {
		c.Note(Key{Name: "ledger"}, 0, Succeeded)
		c.BeginProbe(Key{Name: "unused"}).End(Succeeded)
	}
	if got := c.Usage(); !maps.Equal(got, map[string]int{"ledger": usageCalls}) {
		t.Errorf("got %v", got)
	}
}
