package replicated_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch/batchpb"
	"github.com/lockstep-tx/lockstep/region/posting"
	"github.com/lockstep-tx/lockstep/region/protocol"
)

// readModes make every account large. The numbers are the limits inCall and remembered.
var readModes = map[string][2]int64{"in the call": {1000, 1000}, "in the background": {0, 1000}, "for the waiting calls": {0, 0}}

func TestALargeAccountRecognizesAPostingWithoutRows(t *testing.T) {
	withReplacedRows(t, func(t *testing.T, _, west *site) {
		count := 0
		for mode, limits := range readModes {
			west.accounts.SetReadLimits(0, limits[0], limits[1])
			for _, x := range []exploration{
				{stored: "nothing"},
				{stored: "nothing", lostOthers: 1},
				{stored: "nothing", lostOthers: 2},
				{stored: "posted", lostEntry: true, lostRows: true},
				{stored: "posted", lostEntry: true, lostRows: true, hasPhantom: true},
				{stored: "posted", lostEntry: true, lostRows: true, lostOthers: 1},
			} {
				for goal, purpose := range map[posting.Goal]posting.Purpose{posting.Posted: posting.Replicate, posting.Held: posting.Resend} {
					count++
					x.site, x.user = west, fmt.Sprintf("{%s}case%d", tagOf(annSlot), count)
					if wrong := x.explore(goal, purpose); wrong != "" {
						t.Errorf("read %s, goal %d, %s, others=%d phantom=%v: %s", mode, goal, x.stored, x.lostOthers, x.hasPhantom, wrong)
					}
				}
			}
		}
	})
}

// Each posting is lost after its account's history was read. Another process has made two of them.
func TestAnEarlierReadOfTheHistoryHidesNoLaterLoss(t *testing.T) {
	withReplacedRows(t, func(t *testing.T, _, west *site) {
		other := *west
		other.start()
		for mode, limits := range readModes {
			west.accounts.SetReadLimits(0, limits[0], limits[1])
			x := &exploration{site: west, user: fmt.Sprintf("{%s}bob%d-%d", tagOf(annSlot), limits[0], limits[1]), stored: "posted"}
			x.prepare()
			time.Sleep(5 * time.Millisecond) // The branch is then no longer recent.
			west.accounts.ForgetSet(x.user, time.Millisecond)
			elsewhere := *x
			elsewhere.site = &other
			x.run("own", 0, "confirm")
			elsewhere.run("foreign", 10, "confirm")
			x.run("last", 10, "confirm")
			elsewhere.run("unseen", 10, "confirm")
			want := credits{Free: withPosting.Free - 30, Spent: withPosting.Spent + 30}
			for _, lost := range []struct {
				name   string
				amount int64
			}{{"unseen", 10}, {"last", 10}, {"foreign", 10}, {"g", 100}} {
				x.lose(lost.name, true, true)
				must(t, x.send(x.record(lost.name, lost.amount, posting.Posted), posting.Resend))
				if x.balance() != want || x.isStopped() {
					t.Fatalf("read %s: after a repeat of %q, the account has %+v", mode, lost.name, x.balance())
				}
				x.run("after-"+lost.name, 0, "confirm")
			}
		}
	})
}

// applyBegunAt returns an apply for the account "hot". mark is the header Lockstep-Repair.
func applyBegunAt(gid, mark string, millis int64) *batchpb.BranchCall {
	call := spendCall(gid, "apply", "hot", 1)
	call.Headers = map[string]string{barrier.HeaderRepair: mark, protocol.BegunHeader: fmt.Sprint(millis)}
	return call
}

func TestOnlyACallThatMayBeARepeatWaitsForTheHistory(t *testing.T) {
	t.Parallel()
	for name, create := range databases {
		t.Run(name, func(t *testing.T) {
			s := newBatchSite(t, create, "hot")
			other := *s.site
			other.start()
			s.accounts.SetReadLimits(0, 0, 1000)
			want := func(call *batchpb.BranchCall, status uint32) {
				t.Helper()
				if got := s.batch(call); !slices.Equal(got, []uint32{status}) {
					t.Fatalf("%s: the answer is %v, want %d", call.GetGid(), got, status)
				}
			}
			want(applyBegunAt("first", "", begunMillis), http.StatusOK)
			want(applyBegunAt("first", "resent", begunMillis), http.StatusOK)
			want(applyBegunAt("second", "", begunMillis+10), http.StatusOK)
			retried := applyBegunAt("retried", "resent", begunMillis)
			want(retried, http.StatusTooEarly)
			for deadline := time.Now().Add(time.Minute); s.batch(retried)[0] != http.StatusOK; time.Sleep(10 * time.Millisecond) {
				if time.Now().After(deadline) {
					t.Fatal("the call is still deferred")
				}
			}

			// The read serves later calls, also after another process has posted.
			want(applyBegunAt("next", "resent", begunMillis), http.StatusOK)
			must(t, other.p.Call(t.Context(), "/spend/apply", other.identity("foreign", "apply"), retried.GetPayload()))
			want(applyBegunAt("last", "resent", begunMillis), http.StatusOK)

			s.start()
			s.accounts.SetReadLimits(0, 0, 1000)
			want(applyBegunAt("younger", "", time.Now().Add(time.Hour).UnixMilli()), http.StatusOK)
			want(applyBegunAt("overtaken", "", begunMillis), http.StatusTooEarly)
		})
	}
}

// The coordinators' clocks are an hour ahead of the participant's.
func TestAFirstDeliveryRecognizesThePostingOfAnotherSender(t *testing.T) {
	senders := map[string]func(east, west *exploration) (replica *exploration){
		"a former home": func(east, west *exploration) *exploration {
			east.ok("POST", "/lockstep/homes", fmt.Sprintf(`[{"slot":%d,"epoch":202,"here":false}]`, annSlot))
			return east
		},
		"a catch-up": func(east, west *exploration) *exploration {
			east.releaseLive(200)
			must(east.t, catchUp(east.site, west.site).Complete(east.t.Context(), []int{annSlot}))
			return west
		},
		"a rebuilt record": func(_, west *exploration) *exploration {
			must(west.t, west.send(west.record("g", 100, posting.Posted), posting.Resend))
			source := west.ok("POST", "/lockstep/mend", fmt.Sprintf(`{"do":"export","account":%q}`, west.user))
			west.exec("DELETE FROM lockstep_account WHERE id = ?", west.user)
			west.ok("POST", "/lockstep/mend", fmt.Sprintf(`{"do":"import","account":%q,"source":%s}`, west.user, source))
			return west
		},
		"a handover's snapshot": func(east, west *exploration) *exploration {
			west.ok("POST", slotPath("adopt", 202), east.release(200))
			west.release(300)
			return west
		},
	}
	for name, purpose := range map[string]posting.Purpose{"a takeover": posting.Resend, "a repair": posting.Repair, "a settlement": posting.Overrule, "a recovery": posting.Recover} {
		senders[name] = func(_, west *exploration) *exploration {
			must(west.t, west.send(west.record("g", 100, posting.Posted), purpose))
			return west
		}
	}
	for name, post := range senders {
		t.Run(name, func(t *testing.T) {
			withHistory(t, func(t *testing.T, east, west *site) {
				user := "{" + tagOf(annSlot) + "}bob"
				home := &exploration{site: east, user: user, home: true, ahead: time.Hour}
				for _, s := range []*site{east, west} {
					must(t, s.accounts.Open(t.Context(), user, credits{Free: 1000}))
				}
				home.run("g", 100, "try", "confirm")
				x := post(home, &exploration{site: west, user: user, ahead: home.ahead})
				want := credits{Free: 900, Spent: 100}
				if x.balance() != want {
					t.Fatalf("the sender has left %+v", x.balance())
				}
				x.lose("g", true, true)
				x.start()
				must(t, x.send(x.record("g", 100, posting.Posted), posting.Replicate))
				if x.balance() != want || x.isStopped() {
					t.Errorf("the account has %+v, and is stopped: %v", x.balance(), x.isStopped())
				}
			})
		})
	}
}

func TestAHandoverDoesNotRepeatAPostingWhoseRowsAreLost(t *testing.T) {
	releases := map[string]func(east, west *exploration) string{
		"a snapshot": func(east, _ *exploration) string { return east.release(200) },
		"a catch-up": func(east, west *exploration) string {
			snapshot := east.releaseLive(200)
			must(east.t, catchUp(east.site, west.site).Complete(east.t.Context(), []int{annSlot}))
			return snapshot
		},
	}
	for name, release := range releases {
		for _, isLong := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", long history: ", isLong), func(t *testing.T) {
				withHistory(t, func(t *testing.T, east, west *site) {
					user := "{" + tagOf(annSlot) + "}bob"
					home, replica := &exploration{site: east, user: user, home: true, stored: "posted"}, &exploration{site: west, user: user, stored: "posted", lostEntry: true, lostRows: true}
					home.prepare()
					replica.prepare()
					if isLong {
						west.accounts.SetReadLimits(0, 0, 0)
					}
					west.ok("POST", slotPath("adopt", 202), release(home, replica))
					isBlocked := strings.Contains(west.ok("GET", "/lockstep/blocks", ""), user)
					if isBlocked != isLong || !isLong && replica.balance() != withPosting {
						t.Errorf("the account has %+v, and is blocked: %v", replica.balance(), isBlocked)
					}
				})
			})
		}
	}
}
