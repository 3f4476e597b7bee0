package replicated_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/journal"
	"github.com/lockstep-tx/lockstep/region/reconcile"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/rowdiff"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// paidJournal stands in for the coordinators. It knows one committed transaction, "paid", in which ann spends 100.
type paidJournal struct{ decidedAt slot.Epoch }

func (j paidJournal) Get(_ context.Context, _, path string) ([]byte, error) {
	switch path, _, _ = strings.Cut(path, "?"); path {
	case "/v1/drift/finished":
		return json.Marshal(reconcile.FinishedAnswer{List: []reconcile.Finished{{Gid: "paid", Slot: slot.Of("paid"), Commit: true, Applied: true, At: 1,
			Branches: []reconcile.FinishedBranch{{ID: "01", URL: "lockstep://credits/spend/confirm", Account: ann, Payload: payload(100)}}}}})
	case "/v1/drift/row":
		return fmt.Appendf(nil, `{"sound":true,"row":{"Phase":5,"DecisionEpoch":%d}}`, j.decidedAt), nil // Phase 5 is committed.
	case "/v1/drift/sums":
		return make([]byte, slot.Count*journal.SumBytes), nil
	}
	return nil, errors.ErrUnsupported
}

func (paidJournal) Post(_ context.Context, _, path string, _ []byte) ([]byte, error) {
	if path == "/v1/drift/branches" {
		return []byte("{}"), nil
	}
	return []byte(`{"paid":"finished","lagging":"open","open":"open"}`), nil
}

// scanner runs the real reconciler against two sites.
type scanner struct {
	t       *testing.T
	r       *reconcile.Reconciler
	arbiter *arbiter.Arbiter
}

func newScanner(t *testing.T, a *arbiter.Arbiter, east, west *site) scanner {
	endpoints := map[string]string{}
	for name, s := range map[string]*site{"east": east, "west": west} {
		server := httptest.NewServer(s.handler)
		t.Cleanup(server.Close)
		endpoints[name] = server.URL
	}
	r := &reconcile.Reconciler{Ask: paidJournal{101}, Regions: []string{"east", "west"}, Owners: &slot.Map{}, Moving: time.Nanosecond,
		Table: registry.NewTable([]registry.Participant{{Name: "credits", AccountField: "User", Endpoints: endpoints, Can: &registry.Capabilities{Apply: true, Movable: true}}})}
	for n := range r.Owners {
		r.Owners[n] = slot.Owner{Region: "east", Epoch: 101}
	}
	return scanner{t, r, a}
}

func (s scanner) scan() []reconcile.Finding {
	s.t.Helper()
	rep, err := s.r.Detect(s.t.Context(), 0, math.MaxInt64/2)
	must(s.t, err)
	if rep.Books != 2 || rep.Branches != 2 || len(rep.Unread) > 0 || strings.Contains(strings.Join(rep.Skipped, ""), "credits") {
		s.t.Fatalf("the scan was incomplete: %+v", rep)
	}
	for _, f := range rep.Findings {
		if len(f.Differences) == 0 || slices.ContainsFunc(f.Differences, func(d rowdiff.Difference) bool { return d.Field == "" || d.Actual == d.Expected }) {
			s.t.Fatalf("the finding names no field with two values: %s", f.Describe())
		}
	}
	return rep.Findings
}

// repair requires a finding, applies every proposed repair, and returns the findings left for manual review.
func (s scanner) repair() []reconcile.Finding {
	s.t.Helper()
	var failed error
	for round := range 4 {
		found, err := reconcile.Save(s.t.Context(), s.arbiter, s.scan(), time.Now())
		must(s.t, err)
		if round == 0 && len(found) == 0 {
			s.t.Fatal("the drift was not found")
		}
		plan := reconcile.Plan(found)
		if len(plan) == 0 {
			return found
		}
		for i := range plan { // One repair may depend on another, and then succeeds in the next round.
			failed = errors.Join(failed, s.r.Apply(s.t.Context(), s.arbiter, &plan[i], time.Now()))
		}
	}
	s.t.Fatalf("the repairs do not converge: %v", failed)
	return nil
}

func (s scanner) wantNone(found []reconcile.Finding) {
	s.t.Helper()
	if len(found) > 0 {
		s.t.Fatalf("%d findings; the first is %s: %s", len(found), found[0].Class, found[0].Text)
	}
}
