package replicated_test

import (
	"context"
	"fmt"
	"math"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/lockstep-tx/lockstep/region/history"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/reconcile"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// payLongAgo makes a posting that no window of a catch-up includes.
func (s *site) payLongAgo(gid string, amount int64) {
	s.do(gid, amount, "try", "confirm")
	s.exec("DELETE FROM "+s.p.Barrier().Table()+" WHERE gid = ?", gid)
}

func handOverBlocked(t *testing.T, east, west *site) {
	t.Helper()
	release := east.releaseLive(200)
	must(t, catchUp(east, west).Complete(t.Context(), []int{annSlot}))
	west.adopt(202, "", release)
	wantError(t, west.call("next", 1, "try"), 425, "account_blocked")
}

func TestAPreparationCopiesOldPostingsByAccount(t *testing.T) {
	withHistory(t, func(t *testing.T, east, west *site) {
		east.accounts.SetAccountPage(2)
		for i := range 5 {
			east.payLongAgo(fmt.Sprint("old", i), 100)
		}
		must(t, catchUp(east, west).Prepare(t.Context(), []int{annSlot}))
		west.want(500, 0, 500)
	})
}

func TestABlockedAccountIsRepairedByAccountAndStaysUntilThen(t *testing.T) {
	withHistory(t, func(t *testing.T, east, west *site) {
		east.accounts.SetAccountPage(2)
		for i := range 5 {
			east.payLongAgo(fmt.Sprint("old", i), 100)
		}
		east.do("open", 300, "try")
		handOverBlocked(t, east, west)
		west.fails("/lockstep/release?live=true", fmt.Sprintf(`[{"slot":%d,"epoch":300}]`, annSlot), "cannot move")
		wantError(t, catchUp(west, east).Prepare(t.Context(), []int{annSlot}), 500, "cannot move")

		west.do("old1", 100, "apply")
		must(t, catchUp(east, west).Repair(t.Context(), ann))
		west.do("old2", 100, "apply")
		west.do("next", 1, "try")
		west.want(199, 301, 500)

		east.do("stray", 7, "apply") // An account that is in use takes nothing from a replica.
		wantError(t, catchUp(east, west).Repair(t.Context(), ann), 500, "different postings")
		west.want(199, 301, 500)
	})
}

func TestAnAccountIsUnblockedAlthoughItsReplicaIsAlwaysBehind(t *testing.T) {
	withHistory(t, func(t *testing.T, east, west *site) {
		east.payLongAgo("old", 100)
		handOverBlocked(t, east, west)
		c, latest := catchUp(east, west), int64(0)
		west.do("new0", 1, "apply")
		c.Source = func(ctx context.Context, path string, body []byte) ([]byte, error) {
			for range 2 {
				east.do(fmt.Sprint("new", latest), 1, "apply")
				latest++
				west.do(fmt.Sprint("new", latest), 1, "apply")
			}
			return east.history(ctx, path, body)
		}
		must(t, c.Repair(t.Context(), ann))
		west.want(899-latest, 0, 101+latest)
		west.do("next", 1, "try")
	})
}

func TestARepairLeavesAnUnprovenAccountBlocked(t *testing.T) {
	for name, c := range map[string]struct {
		spoil func(east, west *site)
		spent int64
	}{
		"a posting that only the target has": {func(_, west *site) { west.do("stray", 7, "apply") }, 107},
		"an entry that the source has lost":  {func(east, _ *site) { east.exec("DELETE FROM lockstep_entry") }, 0},
		"entries that the target has lost": {func(east, west *site) {
			for _, gid := range []string{"a", "b"} {
				east.payLongAgo(gid, 1)
				west.do(gid, 1, "apply")
			}
			west.exec("DELETE FROM lockstep_entry")
			west.exec("DELETE FROM " + west.p.Barrier().Table())
		}, 2},
	} {
		t.Run(name, func(t *testing.T) {
			withHistory(t, func(t *testing.T, east, west *site) {
				east.payLongAgo("old", 100)
				c.spoil(east, west)
				handOverBlocked(t, east, west)
				wantError(t, catchUp(east, west).Repair(t.Context(), ann), 500, "still blocked")
				wantError(t, west.call("next", 1, "try"), 425, "account_blocked")
				west.want(1000-c.spent, 0, c.spent)
			})
		})
	}
}

func TestAnAdoptionDoesNotReadAllPostings(t *testing.T) {
	t.Parallel()
	east, west := newSite(t, sqlite, true), newSite(t, sqlite, false)
	for _, s := range []*site{east, west} {
		s.open(1000)
		s.enable()
	}
	east.do("old", 100, "try", "confirm")
	const rowsPerPage, pagesOfHistory = 100_000, 200
	east.insertMany(east.p.Barrier().Table()+" (id, trans_type, gid, branch_id, op, barrier_id, reason)", pagesOfHistory, func(i int) string {
		return fmt.Sprintf("(%d, 'tcc', 'other%d', '01', 'confirm', '01', 'confirm')", (i+1)*(rowsPerPage+1), i)
	})
	c, pages := catchUp(east, west), 0
	c.Source = func(ctx context.Context, path string, body []byte) ([]byte, error) {
		pages++
		return east.history(ctx, path, body)
	}
	release := east.releaseLive(200)
	must(t, c.Complete(t.Context(), []int{annSlot}))
	t.Logf("%d requests to the source", pages)
	if pages > 10 {
		t.Fatal("the pause grows with the history")
	}
	west.adopt(202, "", release)
	must(t, c.Repair(t.Context(), ann))
	west.want(900, 0, 100)
}

func TestABlockedAccountStopsAFullReleaseButNoDemotion(t *testing.T) {
	withHistory(t, func(t *testing.T, east, west *site) {
		east.payLongAgo("old", 100)
		handOverBlocked(t, east, west)
		west.fails("/lockstep/release", fmt.Sprintf(`[{"slot":%d,"epoch":300}]`, annSlot), "cannot move")
		west.ok("POST", "/lockstep/homes", fmt.Sprintf(`[{"slot":%d,"epoch":301}]`, annSlot))
	})
}

// withoutAccountActions rejects the actions by account as unknown, like release d8093132.
func (s *site) withoutAccountActions() history.Endpoint {
	server := httptest.NewServer(s.handler)
	s.t.Cleanup(server.Close)
	return func(ctx context.Context, path string, body []byte) ([]byte, error) {
		return protocol.Client{HTTP: server.Client(), Endpoint: server.URL}.Do(ctx, http.MethodPost, strings.Replace(path, "-account", "-unknown", 1), body)
	}
}

func TestAnOlderParticipantGetsAllPostingsOfTheSlot(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ oldSource, released bool }{{false, false}, {false, true}, {true, false}, {true, true}} {
		east, west := newSite(t, sqlite, true), newSite(t, sqlite, false)
		for _, s := range []*site{east, west} {
			s.open(1000)
			s.enable()
		}
		east.do("old", 100, "try", "confirm")
		east.exec("INSERT INTO " + east.p.Barrier().Table() + " (id, trans_type, gid, branch_id, op, barrier_id, reason) VALUES (200000, 'tcc', 'other', '01', 'confirm', '01', 'confirm')")
		mixed := catchUp(east, west)
		if c.oldSource {
			mixed.Source = east.withoutAccountActions()
		} else {
			mixed.Target = west.withoutAccountActions()
		}
		if !c.released {
			must(t, mixed.Prepare(t.Context(), []int{annSlot}))
		}
		release := east.releaseLive(200)
		must(t, mixed.Complete(t.Context(), []int{annSlot}))
		west.adopt(202, "", release)
		west.do("next", 1, "try")
		west.want(899, 1, 100)
	}
}

func TestAScanReportsABlockOnlyIfItStays(t *testing.T) {
	withHistory(t, func(t *testing.T, east, west *site) {
		east.payLongAgo("old", 100)
		handOverBlocked(t, east, west)
		west.do("old", 100, "apply")
		var auditsUntilRepair atomic.Int64
		participant := west.handler
		repairing := http.NewServeMux()
		repairing.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == protocol.Audit && auditsUntilRepair.Add(-1) == 0 {
				if err := catchUp(east, west).Repair(r.Context(), ann); err != nil {
					t.Error(err)
				}
			}
			participant.ServeHTTP(w, r)
		})
		west.handler = repairing
		s := newScanner(t, nil, east, west)
		s.r.Owners[annSlot] = slot.Owner{Region: "west", Epoch: 202}
		for _, audits := range []int64{0, 4} {
			auditsUntilRepair.Store(audits)
			rep, err := s.r.Detect(t.Context(), 0, math.MaxInt64/2)
			must(t, err)
			if reported := slices.ContainsFunc(rep.Findings, func(f reconcile.Finding) bool { return f.Gid == "adoption" }); reported != (audits == 0) {
				t.Errorf("with a repair at audit %d (0 is never), the block is reported: %v; skipped: %q", audits, reported, rep.Skipped)
			}
		}
	})
}
