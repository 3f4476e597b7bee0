package storerecovery

import (
	"context"
	"encoding/json"
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/internal/journalguard"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
	"github.com/lockstep-tx/lockstep/region/journal"
	"github.com/lockstep-tx/lockstep/region/journal/sample"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/survival"
)

type withWest struct{ OneRegion }

func (withWest) Deployment() arbiter.Deployment {
	return arbiter.Deployment{Regions: []string{"east", "west"}}
}

// The mock has no accounts to copy, so a recovery that passes the check fails at that step.
func TestUnregisteredAddressesAreCheckedWhenAReplicaSuppliesTheHistory(t *testing.T) {
	const stray, since = "http://second/debit", 2 * intactAt
	for name, c := range map[string]struct {
		base     string
		has      inspected
		finished []int64
		open     bool
		stops    bool
	}{
		"a finished transaction":      {base: stray, finished: []int64{since}, stops: true},
		"an open transaction":         {base: stray, open: true, stops: true},
		"the database has had others": {base: stray, has: posted, finished: []int64{1, since}, stops: true},
		"another service":             {base: stray, finished: []int64{1, since}},
		"not called since the backup": {base: stray, has: posted, finished: []int64{1}},
		"only registered addresses":   {base: registry.Scheme + "wallet/debit", finished: []int64{1, since}, open: true},
	} {
		r := recovering(t, 0, c.has)
		r.Place = withWest{"east"}
		database := &r.databases[0]
		database.Can = &registry.Capabilities{Apply: true, History: true}
		database.Endpoints["west"] = database.Endpoints["east"]

		var err error
		if r.Journal, err = journal.Open(t.Context(), "sqlite:"+filepath.Join(t.TempDir(), "journal")); err != nil {
			t.Fatal(err)
		}
		var maker sample.Maker
		for i, at := range c.finished {
			row := maker.Row(sample.Payment{Gid: txn.Gid(rune('a' + i)), BegunAt: at, Branches: committed(c.base, at).State.Branches})
			if err := r.Journal.Append(t.Context(), []engine.Row{row}); err != nil {
				t.Fatal(err)
			}
		}
		var open []*record.Tx
		if c.open {
			open = append(open, committed(c.base, since))
		}
		err = r.restoreFinished(t.Context(), open)
		if needsConsent(err) != c.stops || !c.stops && (err == nil || !strings.Contains(err.Error(), "copy the account definitions")) {
			t.Errorf("%s: got %v", name, err)
		}
		if err := r.Journal.Close(); err != nil {
			t.Error(err)
		}
	}
}

func TestAnXABranchAtAnUnregisteredAddressMayBeLost(t *testing.T) {
	r, tx := recovering(t, 0, posted), committed("http://second/xa", 2*intactAt)
	tx.State.Mode = txn.ModeXA
	if !r.mayLack(tx) {
		t.Error("the recovery of a shared database ignores it")
	}
	if r.databases[0].Placement = registry.Replicated; r.mayLack(tx) {
		t.Error("it stops the recovery of a replicated database, which takes no XA branch")
	}
}

func TestTrimmedTransactionsSinceTheBackupAreReportedAsNotCompared(t *testing.T) {
	for finished, want := range map[int64]bool{1: false, 2 * intactAt: true} {
		r := recovering(t, 0, inspected{})
		r.databases[0].Can = &registry.Capabilities{}
		var err error
		if r.Journal, err = journal.Open(t.Context(), "sqlite:"+filepath.Join(t.TempDir(), "journal")); err != nil {
			t.Fatal(err)
		}
		row := new(sample.Maker).Row(sample.Payment{Gid: "g", BegunAt: finished})
		err = r.Journal.Append(t.Context(), []engine.Row{row})
		_, untrimmed := r.Journal.Trim(t.Context(), 3*intactAt, 0, 10)
		if err := errors.Join(err, untrimmed, r.checkUnregistered(t.Context(), nil), r.Journal.Close()); err != nil {
			t.Fatal(err)
		}
		if got := r.progress().NotCompared; (got != "") != want {
			t.Errorf("finished at %d: got %q", finished, got)
		}
	}
}

func TestAJournalThatHasLostRowsIsNotReplayedWithoutConsent(t *testing.T) {
	r := recovering(t, 0, inspected{})
	r.databases[0].Can = &registry.Capabilities{}
	r.JournalLoss = func(context.Context) (journalguard.Loss, error) { return journalguard.Loss{Slots: []int{7}}, nil }
	if err := r.restoreFinished(t.Context(), nil); !needsConsent(err) || !strings.Contains(err.Error(), "the journal has lost transactions in 1 slots") {
		t.Errorf("got %v", err)
	}
}

func TestACoveredRegionWaitsForASourceOfItsDefinitions(t *testing.T) {
	reachedReplay := errors.New("the replay has begun")
	for name, c := range map[string]struct {
		isCovered, acceptsLoss, replays bool
		cases                           int
	}{
		"covered":              {isCovered: true},
		"the loss is accepted": {isCovered: true, acceptsLoss: true, replays: true, cases: 1},
		"the cover has ended":  {replays: true},
	} {
		t.Run(name, func(t *testing.T) {
			r := recovering(t, 0, inspected{})
			r.databases[0].Can = &registry.Capabilities{Apply: true, History: true}
			r.acceptLoss.Store(c.acceptsLoss)
			r.JournalLoss = func(context.Context) (journalguard.Loss, error) { return journalguard.Loss{}, reachedReplay }
			r.Witness.Arbiter, _ = arbitertest.Start(t)
			roster, err := json.Marshal(survival.Roster{Phase: survival.On, Regions: map[string]survival.Member{"east": {Covered: c.isCovered}}})
			if err != nil {
				t.Fatal(err)
			}
			if _, err := r.Witness.Arbiter.Put(t.Context(), survival.Table, arbiter.Row{Key: survival.RosterKey, Value: roster}); err != nil {
				t.Fatal(err)
			}
			err = r.restoreFinished(t.Context(), nil)
			if _, hasStopped := errors.AsType[stop](err); err == nil || hasStopped || errors.Is(err, reachedReplay) != c.replays {
				t.Errorf("got %v; want a replay: %t, or else another attempt", err, c.replays)
			}
			if cases := r.progress().Cases; len(cases) != c.cases {
				t.Errorf("the cases are %q, want %d", cases, c.cases)
			}
		})
	}
}

func TestAnInterruptedCopyContinuesFromItsSourceOrWaits(t *testing.T) {
	r := recovering(t, 0, inspected{})
	database := &r.databases[0]
	database.Can = &registry.Capabilities{Apply: true, History: true}
	database.Endpoints["east"] += "/from-north"
	if sources, err := r.continuing(t.Context(), database, []string{"west", "north"}); err != nil || strings.Join(sources, " ") != "north west" {
		t.Errorf("the sources are %q: %v", sources, err)
	}
	r.acceptLoss.Store(true) // A replay would skip the postings whose outcomes were copied.
	if err := r.restoreFinished(t.Context(), nil); err == nil || !strings.Contains(err.Error(), "bring that region back") {
		t.Errorf("without its source: %v", err)
	}
}
