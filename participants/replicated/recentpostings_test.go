package replicated_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
)

// post sends the unmarked calls of a transaction that debits 10, and began some seconds after begunMillis.
func (x *exploration) post(name string, seconds int64) error {
	ops := []string{"apply"}
	if x.home {
		ops = []string{"try", "confirm"}
	}
	for _, op := range ops {
		call := x.identity(x.gid(name), op)
		if op != "try" {
			call.BegunMillis = begunMillis + x.ahead.Milliseconds() + seconds*time.Second.Milliseconds()
		}
		if err := x.p.Call(x.t.Context(), "/spend/"+op, call, fmt.Appendf(nil, `{"User":%q,"Amount":10}`, x.user)); err != nil {
			return err
		}
	}
	return nil
}

// atHomeAndReplica runs a test with an account that has one posting, and with the same account in a second process.
func atHomeAndReplica(t *testing.T, test func(t *testing.T, x, elsewhere *exploration)) {
	withReplacedRows(t, func(t *testing.T, east, west *site) {
		for _, s := range []*site{east, west} {
			x := &exploration{site: s, user: "{" + tagOf(annSlot) + "}bob", home: s == east, ahead: time.Hour} // A hold's own time then raises no label.
			must(t, x.accounts.Open(t.Context(), x.user, credits{Free: 1000}))
			must(t, x.post("first", 0))
			other, elsewhere := *s, *x
			other.start()
			elsewhere.site = &other
			test(t, x, &elsewhere)
		}
	})
}

// A proxy, or a coordinator that was paused, can send an exact copy of a call that has no mark.
func TestACopyOfAnUnmarkedCallPostsNothingAfterItsRowsAreLost(t *testing.T) {
	labelled := func(c *barrier.Call) { c.BegunMillis = begunMillis }
	copies := map[string][]step{
		"Execute":    {calling("try", func(*barrier.Call) {}), calling("confirm", labelled)},
		"a client":   {calling("try", byClient), calling("confirm", labelled)},
		"a delivery": {calling("apply", labelled)},
	}
	withReplacedRows(t, func(t *testing.T, east, west *site) {
		count := 0
		for name, steps := range copies {
			for size, limit := range map[string][2]int64{"small": {100, 1000}, "read in the call": {0, 1000}, "read in the background": {0, 0}} {
				count++
				x := &exploration{site: east, user: fmt.Sprintf("{%s}case%d", tagOf(annSlot), count), home: name != "a delivery"}
				if !x.home {
					x.site = west
				}
				x.accounts.SetReadLimits(limit[0], limit[1], 1000)
				must(t, x.accounts.Open(t.Context(), x.user, credits{Free: 1000}))
				must(t, x.post("earlier", -60))
				for range 2 {
					x.lose("g", true, true)
					for _, send := range steps {
						must(t, send(x))
					}
				}
				if want := (credits{Free: 890, Spent: 110}); x.balance() != want || x.isStopped() {
					t.Errorf("%s, %s: the account has %+v, and is stopped: %v", name, size, x.balance(), x.isStopped())
				}
			}
		}
	})
}

func TestABusyAccountPostsInAnyOrderWithoutItsHistory(t *testing.T) {
	atHomeAndReplica(t, func(t *testing.T, x, elsewhere *exploration) {
		x.accounts.SetReadLimits(0, 0, 0)
		elsewhere.accounts.SetReadLimits(0, 0, 0)
		must(t, x.post("a", 1))
		must(t, elsewhere.post("b", 2))
		for i, seconds := range []int64{20, 19, 5, 30, 6, 7, 30} {
			must(t, []*exploration{x, elsewhere, x}[i%3].post(fmt.Sprint("unordered", i), seconds))
		}
		if want := (credits{Free: 900, Spent: 100}); x.balance() != want {
			t.Errorf("the account has %+v", x.balance())
		}
		if x.accounts.HasNeededHistory(x.user) || elsewhere.accounts.HasNeededHistory(x.user) {
			t.Errorf("home=%v: a call has needed the history", x.home)
		}
	})
}

func TestRecentPostingsHideNoRepeat(t *testing.T) {
	// Each case posts "g", which began at second 10, and then loses its rows.
	cases := map[string]func(t *testing.T, x, elsewhere *exploration){
		"this process has posted it": func(t *testing.T, x, _ *exploration) {
			must(t, x.post("g", 10))
		},
		"another process has posted it": func(t *testing.T, _, elsewhere *exploration) {
			must(t, elsewhere.post("g", 10))
		},
		"a later call has read it": func(t *testing.T, x, elsewhere *exploration) {
			must(t, elsewhere.post("g", 10))
			must(t, x.post("slow", 9))
		},
		"a later call has not read it": func(t *testing.T, x, elsewhere *exploration) {
			must(t, elsewhere.post("g", 10))
			must(t, x.post("fast", 11))
		},
		"it is forgotten": func(t *testing.T, x, _ *exploration) {
			must(t, x.post("g", 10))
			for i := range int64(3) {
				x.accounts.AgeRecentPostings(x.user)
				must(t, x.post(fmt.Sprint("later", i), 11+i))
			}
		},
	}
	for name, postFirst := range cases {
		t.Run(name, func(t *testing.T) {
			atHomeAndReplica(t, func(t *testing.T, x, elsewhere *exploration) {
				x.accounts.SetReadLimits(0, 0, 0)
				must(t, x.post("a", 1))
				postFirst(t, x, elsewhere)
				spent := x.balance().Spent
				x.lose("g", true, true)
				err := x.post("g", 10)
				if want := (credits{Free: 1000 - spent, Spent: spent}); err != nil || x.balance() != want {
					t.Errorf("home=%v: the account has %+v, want %+v; error: %v", x.home, x.balance(), want, err)
				}
			})
		})
	}
}
