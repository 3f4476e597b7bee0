package schedule

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/drifttest"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/repair"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// oneAccount is a database with the account ann, whose postings no record names. sum stands for their fingerprints.
type oneAccount struct {
	t *testing.T
	// Each reading adds perRead to sum. The state is sum plus stateError.
	sum, perRead, stateError atomic.Int64
	// idle hides the account from the listing of changes.
	idle atomic.Bool
}

func (p *oneAccount) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var in struct {
		Accounts     []string
		ChangedSince int64 `json:"changed_since"`
	}
	answer := `{"IDs":["ann"],"Total":1}`
	switch {
	case r.URL.Path != protocol.Check:
		answer = "[]"
	case r.Method == http.MethodGet:
		answer = `{"paged":true}`
	case json.NewDecoder(r.Body).Decode(&in) != nil:
		p.t.Error("the request is not JSON")
	case len(in.Accounts) > 0:
		sum := p.sum.Load()
		answer = fmt.Sprintf(`{"accounts":{"ann":{"posted":"%d","postings":%[1]d,"settled":"%d"}}}`, sum, sum+p.stateError.Load())
		p.sum.Add(p.perRead.Swap(0))
	case in.ChangedSince > 0 && p.idle.Load():
		answer = "{}"
	}
	if _, err := w.Write([]byte(answer)); err != nil {
		p.t.Error(err)
	}
}

// watchOneAccount returns a watch of an account that has two postings in its home, east, and one in west.
func watchOneAccount(t *testing.T) (w *Scheduler, east, west *oneAccount) {
	p := drifttest.NewPair(t, 0, 0)
	w, _, _ = newWatch(p, time.Second)
	w.Interval, w.Settle, w.KeepUp, w.whole = time.Millisecond, 0, true, whole{}
	east, west = &oneAccount{t: t}, &oneAccount{t: t}
	east.sum.Store(2)
	west.sum.Store(1)
	endpoints := map[string]string{}
	for region, database := range map[string]http.Handler{"east": east, "west": west} {
		server := httptest.NewServer(database)
		t.Cleanup(server.Close)
		endpoints[region] = server.URL
	}
	w.Scanner.Table = registry.NewTable([]registry.Participant{{Name: "cards", Endpoints: endpoints, Can: &registry.Capabilities{Apply: true}}})
	w.Scanner.Owners[slot.Of("ann")].Region = "east"
	if err := w.load(t.Context()); err != nil {
		t.Fatal(err)
	}
	return w, east, west
}

// scanWindows calls between before each of some windows, and returns the unresolved findings.
func scanWindows(t *testing.T, w *Scheduler, between func()) (unresolved []findings.Finding) {
	t.Helper()
	for range 6 {
		between()
		for looked := false; !looked; {
			time.Sleep(3 * time.Millisecond)
			_, looked = w.next(t.Context())
		}
		if skipped, _ := w.Gaps(); len(skipped) > 0 {
			t.Fatalf("the window is incomplete: %q", skipped)
		}
	}
	all, err := findings.List(t.Context(), w.Arbiter)
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range all {
		if f.Stands() {
			unresolved = append(unresolved, f)
		}
	}
	return unresolved
}

func TestAWatchReportsAReplicaThatLacksAPostingWithoutARecord(t *testing.T) {
	for _, account := range []string{"changed once", "idle", "busy"} {
		t.Run(account, func(t *testing.T) {
			w, east, west := watchOneAccount(t)
			if account == "idle" { // Only the pass reads it.
				east.idle.Store(true)
				west.idle.Store(true)
				w.books(t.Context(), true)
			}
			windows := 0
			traffic := func() {
				if windows++; account == "busy" {
					east.sum.Add(10)
					west.sum.Add(10)
				} else if windows > 1 {
					east.idle.Store(true)
					west.idle.Store(true)
				}
			}
			found := scanWindows(t, w, traffic)
			if len(found) != 1 || found[0].Class != findings.Unreplicated || found[0].Region != "west" || found[0].Account != "ann" || !found[0].MakesUnusable() {
				t.Fatalf("the findings are %+v", found)
			}
			west.sum.Add(1)
			if found := scanWindows(t, w, traffic); len(found) > 0 {
				t.Errorf("after the posting has arrived, the findings are %+v", found)
			}
		})
	}
}

func TestAScanComparesTheStateOfAReplicaThatCatchesUp(t *testing.T) {
	w, _, west := watchOneAccount(t)
	west.perRead.Store(1)
	west.stateError.Store(5)
	w.Scanner.AwaitReplicas = time.Minute
	rep, err := w.Scanner.Detect(t.Context(), drifttest.Base, drifttest.Base+1)
	if err != nil || len(rep.Findings) != 1 || !strings.Contains(rep.Findings[0].Text, "a different state") || rep.Accounts != 1 {
		t.Errorf("%+v, %v", rep, err)
	}
}

func TestAWatchReportsNoPostingThatMayStillArrive(t *testing.T) {
	for name, cause := range map[string]func(w *Scheduler, east, west *oneAccount){
		"the replica is always one posting behind": func(_ *Scheduler, east, west *oneAccount) {
			west.sum.Store(east.sum.Load())
			east.sum.Add(east.sum.Load())
		},
		"its transaction is half posted": func(w *Scheduler, _, _ *oneAccount) {
			w.Scanner.SettledTo = func(context.Context) int64 { return w.From }
		},
		"an earlier transaction is still replicating": func(w *Scheduler, _, _ *oneAccount) {
			w.at.Again = []Due{{Span: messages.Span{From: w.From, To: w.From + 1}, Open: true}}
		},
		"a failed region has not recovered": func(w *Scheduler, _, _ *oneAccount) { w.Scanner.Owners[slot.Of("ann")].Lost = 101 },
	} {
		t.Run(name, func(t *testing.T) {
			w, east, west := watchOneAccount(t)
			if found := scanWindows(t, w, func() { cause(w, east, west) }); len(found) > 0 {
				t.Errorf("the findings are %+v", found)
			}
			if w.at.VerifiedTo() == 0 || !strings.Contains(strings.Join(w.at.Excluded, ""), "the states of some replicas") {
				t.Errorf("the checkpoint is %+v", w.at)
			}
			if scanWindows(t, w, func() { west.sum.Store(east.sum.Load()); w.books(t.Context(), true) }); strings.Contains(strings.Join(w.at.Excluded, ""), "replicas") {
				t.Errorf("equal replicas are excluded: %q", w.at.Excluded)
			}
		})
	}
}

func TestAWatchAddsNoFindingToOneThatExplainsTheAccount(t *testing.T) {
	w, east, _ := watchOneAccount(t)
	lost := findings.Finding{Class: findings.NeverTried, Region: "west", Participant: "cards", Account: "ann", Gid: "g", Branch: "01", Text: "lost"}
	saved, err := findings.Save(t.Context(), w.Arbiter, []findings.Finding{lost}, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	if found := scanWindows(t, w, func() {}); len(found) != 1 || found[0].Class != findings.NeverTried {
		t.Fatalf("the findings are %+v", found)
	}
	if err := new(repair.Repairer).Decide(t.Context(), w.Arbiter, &saved[0], findings.Decision{What: findings.Accept}); err != nil {
		t.Fatal(err)
	}
	if found := scanWindows(t, w, func() {}); len(found) > 0 {
		t.Errorf("after it was accepted, the findings are %+v", found)
	}
	if found := scanWindows(t, w, func() { east.sum.Add(1) }); len(found) != 0 {
		t.Errorf("while postings arrive, the findings are %+v", found)
	}
	if found := scanWindows(t, w, func() {}); len(found) != 1 || found[0].Class != findings.Unreplicated {
		t.Errorf("after further postings were lost, the findings are %+v", found)
	}
}

func TestTheFindingNamesAHomeThatHasFewerPostings(t *testing.T) {
	w, _, west := watchOneAccount(t)
	west.sum.Store(3)
	if found := scanWindows(t, w, func() {}); len(found) != 1 || found[0].Region != "east" {
		t.Errorf("the findings are %+v", found)
	}
}

func TestTheCheckpointKeepsTheLimitsOfWholeBooksAcrossARestart(t *testing.T) {
	w, _, west := watchOneAccount(t)
	west.sum.Store(2)
	w.books(t.Context(), true)
	for _, watch := range []string{"first", "restarted"} {
		scanWindows(t, w, func() {})
		if len(w.at.Excluded) != 2 || !strings.Contains(w.at.Excluded[0], "does not serve "+protocol.Audit) {
			t.Errorf("the %s watch excludes %q", watch, w.at.Excluded)
		}
		w.gaps = nil
	}
}
