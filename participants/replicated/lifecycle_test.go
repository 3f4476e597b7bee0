package replicated_test

import (
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/sqldb"
	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
	"github.com/lockstep-tx/lockstep/region/reconcile"
)

func TestAnOpeningReachesEachRegionOnce(t *testing.T) {
	t.Parallel()
	onEachDatabase(t, func(t *testing.T, east, west *site) {
		for _, region := range []string{"west", "north"} { // The second delivery is a repeat for this database.
			page := east.ok("GET", "/lockstep/definitions?for="+region, "")
			answer := west.ok("POST", "/lockstep/definitions", page)
			if !strings.Contains(answer, ann) {
				t.Fatalf("nothing was delivered to %s: %s", region, answer)
			}
			east.ok("POST", "/lockstep/delivered", `{"region":"`+region+`","peers":["west","north"],`+answer[1:])
			west.want(1000, 0, 0)
			if page := east.ok("GET", "/lockstep/definitions?after=a&for="+region, ""); strings.Contains(page, ann) {
				t.Fatalf("still queued for %s: %s", region, page)
			}
		}
		west.open(1000)
		west.want(1000, 0, 0)
	})
}

func TestUnusableAccountsAreNamed(t *testing.T) {
	t.Parallel()
	onEachDatabase(t, func(t *testing.T, east, _ *site) {
		named := func(query string) bool { return strings.Contains(east.ok("GET", "/lockstep/unusable"+query, ""), ann) }
		if named("") || !named(fmt.Sprint("?slot=", annSlot)) {
			t.Fatal("an intact account must be named only for an unadopted slot")
		}
		if east.exec("DELETE FROM credits"); !named("") {
			t.Fatal("an account without a row is not named")
		}
	})
}

func TestDriftRepairUnblocksAnAccountOnceItHasCaughtUp(t *testing.T) {
	t.Parallel()
	east, west := newSite(t, sqlite, true), newSite(t, sqlite, false)
	east.open(1000)
	west.open(1000)
	east.do("paid", 100, "try", "confirm")
	must(t, sqldb.InTx(t.Context(), west.db, func(tx *sql.Tx) error {
		return west.p.Barrier().Isolate(t.Context(), tx, ann, func() error { return errors.New("different postings") })
	}))
	a, _ := arbitertest.Start(t)
	s := newScanner(t, a, east, west)
	if found := s.scan(); !slices.ContainsFunc(found, func(f reconcile.Finding) bool { return f.Gid == "adoption" && f.Repair == "" }) {
		t.Fatalf("the block must stay while a posting is missing: %+v", found)
	}
	s.wantNone(s.repair())
	west.want(900, 0, 100)
}
