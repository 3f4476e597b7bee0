package storerecovery

import (
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/internal/participantstore"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/history"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/storecheck"
)

const intactAt = 1_000_000

// recovering returns the recovery of one of a participant's databases. has gives each database's answer for every branch.
func recovering(t *testing.T, own int, has ...inspected) *recovery {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Get("do") == history.DoWriteOutcomes { // An endpoint that ends with /from-REGION has an interrupted copy.
			var answer history.Outcomes
			if _, source, isInterrupted := strings.Cut(strings.TrimSuffix(r.URL.Path, history.Path), "/from-"); isInterrupted {
				answer.Source = history.MarkOf(source)
			}
			if err := json.NewEncoder(w).Encode(answer); err != nil {
				t.Error(err)
			}
			return
		}
		if !strings.HasSuffix(r.URL.Path, "/lockstep/inspect") { // The database is current, and serves nothing else.
			if r.URL.Path != storecheck.Path {
				w.WriteHeader(http.StatusServiceUnavailable)
			} else if err := json.NewEncoder(w).Encode(storecheck.Report{}); err != nil {
				t.Error(err)
			}
			return
		}
		var keys []struct{}
		err := json.NewDecoder(r.Body).Decode(&keys)
		found := make([]inspected, len(keys))
		for i := range found {
			if found[i] = has[0]; strings.Contains(r.URL.Path, slot.DatabasePath(1, 2)) {
				found[i] = has[1]
			}
		}
		if err = errors.Join(err, json.NewEncoder(w).Encode(found)); err != nil {
			t.Error(err)
		}
	}))
	t.Cleanup(server.Close)
	table := registry.NewTable([]registry.Participant{{
		Name: "wallet", Endpoints: map[string]string{"east": server.URL}, Placement: registry.Shared, Can: &registry.Capabilities{Databases: len(has)},
	}})
	witness := &participantstore.Witness{Dependencies: participantstore.Dependencies{Participants: server.Client()}}
	return &recovery{
		Service: &Service{Region: "east", Log: slog.New(slog.DiscardHandler), Witness: witness, Place: OneRegion("east")},
		table:   table, owners: OneRegion("east").Owners(), databases: table.Databases()[own : own+1], identity: storecheck.Identity{IntactMillis: intactAt},
	}
}

func committed(base string, at int64) *record.Tx {
	b := txn.Branch{ID: "1", Try: base + "/try", Confirm: base + "/confirm", Cancel: base + "/cancel"}
	b.Two.Status = txn.OpDone
	return &record.Tx{State: txn.State{Gid: "g", Mode: txn.ModeTCC, Phase: txn.PhaseCommitted, BegunAt: at, FinishedAt: at, Branches: []txn.Branch{b}}}
}

func needsConsent(err error) bool {
	stopped, ok := errors.AsType[stop](err)
	return ok && stopped.needsConsent
}

var posted = inspected{Ops: map[string]string{"try": "try", "confirm": "confirm"}}

func TestABranchWithoutAnAccountIsSoughtInEveryDatabase(t *testing.T) {
	guess := slot.ShardOf(slot.Of("g"), 2)
	for name, c := range map[string]struct {
		own     int
		sibling inspected
		replays int
		stops   bool
	}{
		"lost, and the gid names this database":  {own: guess, replays: 1},
		"lost, and the gid names the other":      {own: 1 - guess, stops: true},
		"in the other database":                  {own: 1 - guess, sibling: posted},
		"possibly cleaned in the other database": {own: guess, sibling: inspected{KeptSinceMillis: 3 * intactAt}, stops: true},
	} {
		has := make([]inspected, 2)
		has[1-c.own] = c.sibling
		r := recovering(t, c.own, has...)
		missing, err := r.notPosted(t.Context(), r.candidatesOf(committed(registry.Scheme+"wallet/debit", 2*intactAt)))
		if len(missing) != c.replays || needsConsent(err) != c.stops || err != nil && !c.stops {
			t.Errorf("%s: got %d replays and %v", name, len(missing), err)
		}
	}
}

func TestAnUnregisteredAddressStopsTheRecoveryUnlessItIsAnotherService(t *testing.T) {
	for name, c := range map[string]struct {
		has   inspected
		calls []int64
		stops bool
	}{
		"the database has its earlier branch":      {has: posted, calls: []int64{1, 2 * intactAt}, stops: true},
		"the database never had its branches":      {calls: []int64{1, 2 * intactAt}},
		"the database may have cleaned them":       {has: inspected{Forgotten: true}, calls: []int64{1, 2 * intactAt}, stops: true},
		"first called after the database's backup": {calls: []int64{2 * intactAt}, stops: true},
		"not called since the database's backup":   {has: posted, calls: []int64{1}},
	} {
		r, strays := recovering(t, 0, c.has), unregistered{}
		for _, at := range c.calls {
			r.noteUnregistered(strays, committed("http://user:secret@second/debit", at))
		}
		err := r.requireOtherServices(t.Context(), strays)
		if needsConsent(err) != c.stops || err != nil && (!c.stops || strings.Contains(err.Error(), "secret")) {
			t.Errorf("%s: got %v", name, err)
		}
	}
}
