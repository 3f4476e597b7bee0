package replicated_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/region/history"
)

func (s *site) history(_ context.Context, path string, body []byte) ([]byte, error) {
	w := s.request("POST", path, string(body))
	if w.Code != http.StatusOK {
		return nil, fmt.Errorf("%d %s", w.Code, w.Body)
	}
	return w.Body.Bytes(), nil
}

// withHistory is onEachDatabase with ann open in both regions, and both in format 3.
func withHistory(t *testing.T, test func(t *testing.T, east, west *site)) {
	t.Parallel()
	onEachDatabase(t, func(t *testing.T, east, west *site) {
		west.enable()
		west.open(1000)
		east.enable()
		test(t, east, west)
	})
}

func (s *site) enable() {
	for more := true; more; {
		done, err := history.Ask[history.Progress](s.t.Context(), s.history, history.DoEnable, nil)
		must(s.t, err)
		more = done.More
	}
}

func catchUp(from, to *site) history.CatchUp {
	return history.CatchUp{SourceRegion: "peer", Source: from.history, Target: to.history}
}

// byDigest is catchUp for a replica that must be found equal without reading its accounts.
func byDigest(from, to *site) history.CatchUp {
	c := catchUp(from, to)
	c.Source = func(ctx context.Context, path string, body []byte) ([]byte, error) {
		if history.MayTakeLong(path) {
			return nil, errors.New("the digests differ")
		}
		return from.history(ctx, path, body)
	}
	return c
}

func (s *site) releaseLive(epoch int64) string {
	s.t.Helper()
	s.ok("POST", "/lockstep/release?live=true", fmt.Sprintf(`[{"slot":%d,"epoch":%d}]`, annSlot, epoch))
	return s.ok("GET", slotPath("released", epoch), "")
}

// ownTry is a try that a client sends itself, without epochs.
func (s *site) ownTry(gid string, amount int64) error {
	return s.p.Call(s.t.Context(), "/spend/try", &barrier.Call{TransType: "tcc", Gid: gid, BranchID: "01", Op: "try"}, payload(amount))
}

func (s *site) count(from string) (n int) {
	s.t.Helper()
	must(s.t, s.db.QueryRowContext(s.t.Context(), "SELECT count(*) FROM "+from).Scan(&n))
	return n
}

// age adds barrier rows of other slots, as other traffic would.
func (s *site) age(rows int) {
	first := s.count(s.p.Barrier().Table())
	s.insertMany(s.p.Barrier().Table()+" (trans_type, gid, branch_id, op, barrier_id, reason)", rows, func(i int) string {
		return fmt.Sprintf("('tcc', 'other-%d', '01', 'cancel', '01', 'cancel')", first+i)
	})
}

func TestALiveHandoverLeavesHistoryBehind(t *testing.T) {
	withHistory(t, func(t *testing.T, east, west *site) {
		slots := []int{annSlot}
		east.do("old", 100, "try", "confirm")
		west.do("old", 100, "apply")
		east.do("old-unapplied", 1, "try", "confirm")
		east.do("old-untried", 1, "cancel")
		east.age(2100) // This is more than a page, and more than the narrow window.
		east.do("old-cancelled", 1, "try", "cancel")
		must(t, byDigest(east, west).Prepare(t.Context(), slots))
		east.do("lagging", 20, "try", "confirm")
		must(t, byDigest(east, west).Prepare(t.Context(), slots))
		west.want(899, 0, 101) // Before the release, a posting in transit is left to replication.
		east.do("untried", 1, "cancel")
		east.do("open", 300, "try")

		release := east.releaseLive(200)
		if strings.Contains(release, `"old`) || strings.Contains(release, "lagging") {
			t.Fatalf("the release has history: %s", release)
		}
		west.fails(slotPath("adopt", 202), release, "has not caught up")
		must(t, byDigest(east, west).Complete(t.Context(), slots))
		west.adopt(202, "", release)
		west.do("open", 300, "try")
		west.do("lagging", 20, "apply", "confirm")
		must(t, west.ownTry("old", 100))
		for _, gid := range []string{"old-untried", "old-cancelled", "untried"} {
			wantError(t, west.ownTry(gid, 1), 409, "too late")
		}
		west.want(579, 300, 121)
		east.want(879, 0, 121)

		// A move that is undone needs no catch-up. The way back carries the hold again.
		west.adopt(302, "", west.releaseLive(300))
		release = west.releaseLive(400)
		must(t, byDigest(west, east).Complete(t.Context(), slots))
		east.adopt(401, "", release)
		east.do("open", 300, "confirm")
		east.want(579, 0, 421)
	})
}

// Each request of a handover is lost once before it arrives, and once after. Both participants restart then.
func TestAHandoverSurvivesAFailureAtEachStep(t *testing.T) {
	t.Parallel()
	from, to := newSite(t, sqlite, true), newSite(t, sqlite, false)
	from.open(1000)
	slots, lost := []int{annSlot}, errors.New("lost")
	for step, interrupted := int64(1), true; interrupted; step++ {
		countdown := step
		unreliable := func(s *site) history.Endpoint {
			return func(ctx context.Context, path string, body []byte) ([]byte, error) {
				if countdown--; countdown == 0 {
					return nil, lost
				}
				answer, err := s.history(ctx, path, body)
				if countdown--; countdown == 0 {
					return nil, lost
				}
				return answer, err
			}
		}
		c := history.CatchUp{SourceRegion: "peer", Source: unreliable(from), Target: unreliable(to)}
		gid := fmt.Sprint("step-", step)
		from.do(gid+"-paid", 1, "try", "confirm")
		from.do(gid+"-untried", 1, "cancel")
		from.do(gid+"-open", 10, "try")
		// The target opens this account differently, which takes the handover through the comparison too.
		other := "{" + ann + "}" + gid
		must(t, errors.Join(from.accounts.Open(t.Context(), other, credits{Free: 5}), to.accounts.Open(t.Context(), other, credits{Free: 6})))

		epoch := 100 * (step + 1)
		release := from.releaseLive(epoch)
		err := c.Complete(t.Context(), slots)
		if interrupted = errors.Is(err, lost); interrupted {
			from.start()
			to.start()
			err = c.Complete(t.Context(), slots)
		}
		must(t, err)
		to.adopt(epoch+1, "", release)
		to.want(990-step, 10, step)
		to.do(gid+"-open", 10, "cancel")
		wantError(t, to.ownTry(gid+"-untried", 1), 409, "too late")
		if got, _, err := to.accounts.Read(t.Context(), other); err != nil || got.Free != 5 {
			t.Fatalf("step %d: the account that differed has %+v, %v", step, got, err)
		}
		from, to = to, from
	}
}

func TestAReplicaThatLacksAPostingDoesNotTakeOver(t *testing.T) {
	withHistory(t, func(t *testing.T, east, west *site) {
		east.do("paid", 900, "try", "confirm")
		east.exec("DELETE FROM lockstep_entry")
		if err := catchUp(east, west).Prepare(t.Context(), []int{annSlot}); !errors.Is(err, history.ErrRefused) || !strings.Contains(err.Error(), ann) {
			t.Fatalf("the preparation gives %v", err)
		}
		release := east.releaseLive(200)
		must(t, catchUp(east, west).Complete(t.Context(), []int{annSlot}))
		west.adopt(202, "", release)
		wantError(t, west.call("again", 900, "try"), 425, "account_blocked")
	})
}

func TestACursorDoesNotOutliveItsRow(t *testing.T) {
	withHistory(t, func(t *testing.T, east, west *site) {
		east.do("before", 1, "cancel")
		must(t, byDigest(east, west).Prepare(t.Context(), []int{annSlot}))
		// A restored database gives the same ids to other branches.
		table := east.p.Barrier().Table()
		east.do("after", 1, "cancel")
		east.exec("DELETE FROM " + table + " WHERE gid = 'after'")
		east.exec("UPDATE " + table + " SET gid = 'after'")
		release := east.releaseLive(200)
		must(t, byDigest(east, west).Complete(t.Context(), []int{annSlot}))
		west.adopt(202, "", release)
		wantError(t, west.call("after", 1, "try"), 409, "too late")
	})
}

func TestALiveReleaseCarriesTheAtRiskCap(t *testing.T) {
	withHistory(t, func(t *testing.T, east, west *site) {
		west.adopt(202, "&forced=true&at_risk=limit&cap=100", "")
		east.ok("POST", "/lockstep/homes", fmt.Sprintf(`[{"slot":%d,"epoch":202}]`, annSlot))
		west.do("paid", 80, "try", "confirm")
		release := west.releaseLive(300)
		must(t, byDigest(west, east).Complete(t.Context(), []int{annSlot}))
		east.adopt(301, "", release)
		wantError(t, east.call("more", 30, "try"), 409, "account_at_risk")
	})
}

func TestDamageStopsAReleaseButNotAReturn(t *testing.T) {
	withHistory(t, func(t *testing.T, east, _ *site) {
		east.do("old", 100, "try", "confirm")
		east.do("lost", 10, "try")
		east.exec("DELETE FROM lockstep_entry WHERE gid = 'lost'")
		east.fails("/lockstep/release?live=true", fmt.Sprintf(`[{"slot":%d,"epoch":200}]`, annSlot), "altered")
		east.do("open", 1, "try")
		east.ok("POST", "/lockstep/homes", fmt.Sprintf(`[{"slot":%d,"epoch":202}]`, annSlot))
		east.want(900, 0, 100)
		if evidence := east.ok("GET", slotPath("released", 202), ""); !strings.Contains(evidence, `"open"`) || strings.Contains(evidence, `"old"`) {
			t.Fatalf("the evidence must have the hold and no history: %s", evidence)
		}
	})
}

func TestOldCancelsAreCopiedWithoutReadingTheRowsBetweenThem(t *testing.T) {
	withHistory(t, func(t *testing.T, east, west *site) {
		const cancels = 2100 // more than a page
		table, slot := east.p.Barrier().Table(), barrier.SlotOf(ann)
		east.insertMany(table+" (id, trans_type, gid, branch_id, op, barrier_id, reason)", cancels, func(i int) string {
			return fmt.Sprintf("(%d, 'tcc', 'old%d', '01', 'cancel', '01', 'cancel')", 1000*(i+1), i)
		})
		east.insertMany(table[:strings.Index(table, ".")+1]+"lockstep_touched (slot, gid, branch_id, durability)", cancels, func(i int) string {
			return fmt.Sprintf("(%d, 'old%d', '01', '')", slot, i)
		})
		c, pages := catchUp(east, west), 0
		c.Source = func(ctx context.Context, path string, body []byte) ([]byte, error) {
			pages++
			return east.history(ctx, path, body)
		}
		must(t, c.CopyCancels(t.Context(), []int{slot}))
		if copied := west.count(west.p.Barrier().Table() + " WHERE op = 'cancel'"); copied != cancels || pages != 2 && east.p.Barrier().Dialect() != barrier.MySQL {
			t.Errorf("%d cancels were copied in %d pages", copied, pages)
		}
	})
}
