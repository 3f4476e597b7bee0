package replicated_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/replicated"
	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
	"github.com/lockstep-tx/lockstep/region/place"
	"github.com/lockstep-tx/lockstep/region/registry"
)

// relayFrom runs a region's real delivery of definitions until the test ends.
func (s scanner) relayFrom(region string) *place.Place {
	return s.relayWith(place.Config{Self: region})
}

func (s scanner) relayWith(config place.Config) *place.Place {
	config.Arbiter, config.HTTP = s.arbiter, http.DefaultClient
	ctx := s.t.Context()
	must(s.t, s.arbiter.Init(ctx, s.r.Regions, time.Now(), func(int) string { return "east" }))
	must(s.t, registry.Set(ctx, s.arbiter, s.r.Table.All()[0]))
	p, err := place.New(ctx, config)
	must(s.t, err)
	var wg sync.WaitGroup
	wg.Go(func() { p.Registry().Run(ctx) })
	wg.Go(func() { p.RelayDefinitions(ctx, func() bool { return true }) })
	s.t.Cleanup(wg.Wait)
	return p
}

func awaitCondition(t *testing.T, what string, holds func() bool) {
	t.Helper()
	for deadline := time.Now().Add(2 * time.Minute); !holds(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("gave up waiting for %s", what)
		}
	}
}

func (s *site) countPosts(path string) *atomic.Int64 {
	var count atomic.Int64
	next := s.handler
	s.handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost && r.URL.Path == path {
			count.Add(1)
		}
		next.ServeHTTP(w, r)
	})
	return &count
}

func TestABulkAdoptionResumesAndCausesNoFindings(t *testing.T) {
	t.Parallel()
	onEachDatabase(t, func(t *testing.T, east, west *site) {
		east.addCards()
		west.addCards()
		west.exec("DELETE FROM credits WHERE id LIKE '%7'")
		deliveries := west.countPosts("/lockstep/definitions")
		a, _ := arbitertest.Start(t)
		s := newScanner(t, a, east, west)

		ctx, interrupt := context.WithCancel(t.Context())
		defer interrupt()
		got, err := east.accounts.AdoptRows(ctx, func(replicated.Adoption) { interrupt() })
		if !errors.Is(err, context.Canceled) || got.Rows != 1000 {
			t.Fatalf("after an interruption: %+v, %v", got, err)
		}
		rep := s.detect(0)
		s.wantNone(rep.Findings)
		if !strings.Contains(strings.Join(rep.Skipped, ""), "bulk adoption") {
			t.Fatalf("a scan must not pass during an adoption: %q", rep.Skipped)
		}

		s.relayFrom("east")
		awaitCondition(t, "the first delivery", func() bool { return deliveries.Load() > 0 })
		got, err = east.accounts.AdoptRows(t.Context(), nil)
		if want := (replicated.Adoption{Rows: cards + 1, Adopted: cards}); err != nil || got != want {
			t.Fatalf("got %+v, %v; want %+v", got, err, want)
		}
		if n := deliveries.Load(); n > 10 {
			t.Errorf("%d requests delivered %d openings", n, cards)
		}
		east.exec("INSERT INTO credits VALUES ('stray', 1, 0, 0, '')")
		s.wantFindings(s.scan(), "east stray")
	})
}

func TestTheHomesRefusalIsReportedUntilItIsRepaired(t *testing.T) {
	t.Parallel()
	east, west := newSite(t, sqlite, true), newSite(t, sqlite, false)
	east.open(1000)
	west.open(9000)
	east.do("paid", 100, "try", "confirm")
	west.do("paid", 100, "apply")
	a, _ := arbitertest.Start(t)
	s := newScanner(t, a, east, west)
	relay := s.relayFrom("west")
	awaitCondition(t, "the refusal in the status", func() bool { return strings.Contains(fmt.Sprint(relay.Undelivered()), "refused") })

	if got, err := west.accounts.AdoptRows(t.Context(), nil); !errors.Is(err, barrier.ErrRefused) || got.Refused != 1 {
		t.Fatalf("AdoptRows: %+v, %v", got, err)
	}
	// Open returns nil if the answer takes too long, as it may on a busy machine.
	awaitCondition(t, "the refusal from Open", func() bool {
		return errors.Is(west.accounts.Open(t.Context(), ann, credits{Free: 9000}), barrier.ErrRefused)
	})
	s.wantNone(s.repair())
	west.want(900, 0, 100)
	awaitCondition(t, "an empty status", func() bool { return len(relay.Undelivered()) == 0 })
}

func TestOneBadOpeningDoesNotStopItsPage(t *testing.T) {
	t.Parallel()
	west := newSite(t, sqlite, false)
	west.exec("CREATE TRIGGER reject BEFORE INSERT ON credits WHEN new.id = 'b' BEGIN SELECT raise(ABORT, 'rejected'); END")
	answer := west.ok("POST", "/lockstep/definitions", `{"version":1,"definitions":[
		{"account":"a","revision":1,"body":"{}"},{"account":"b","revision":1,"body":"{}"},{"account":"c","revision":1,"body":"{}"}]}`)
	found, err := west.accounts.ReadAll(t.Context(), []string{"a", "b", "c"})
	must(t, errors.Join(err, found["a"].Err, found["c"].Err))
	if found["b"].Err == nil || !strings.Contains(answer, `"failed":{"b":`) {
		t.Fatalf("b must fail: %s", answer)
	}
}
