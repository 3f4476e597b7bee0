package storerecovery

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/internal/participantstore"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/storecheck"
)

func TestASeedOfAnotherParticipantIsNotRecovered(t *testing.T) {
	r := recovering(t, 0, inspected{})
	r.Witness.Table = func() *registry.Table { return r.table }
	r.Witness.Arbiter, _ = arbitertest.Start(t)
	if _, err := r.Witness.Arbiter.Put(t.Context(), "participant-store", arbiter.Row{Key: "east/wallet", Value: []byte(`{"id":"w"}`)}); err != nil {
		t.Fatal(err)
	}
	if _, err := r.Witness.NextGeneration(t.Context(), participantstore.Site{Region: "east", Database: "wallet"}, 0); err != nil { // It reads the bindings.
		t.Fatal(err)
	}
	seed, database := storecheck.Identity{ID: "w", IntactMillis: intactAt}, r.databases[0]
	if err := r.requireUnused(t.Context(), &database, seed); err != nil {
		t.Errorf("its own seed: %v", err)
	}
	database.Name = "points"
	err := r.requireUnused(t.Context(), &database, seed)
	if _, stopped := errors.AsType[stop](err); !stopped || !strings.Contains(err.Error(), "another participant") {
		t.Errorf("the wallet's seed: %v", err)
	}
}

func TestTheCasesOfAnAutomaticRecoveryAreReportedOnce(t *testing.T) {
	automatic := recovering(t, 0, inspected{})
	automatic.state = Progress{Done: true, Cases: []string{"an account is blocked"}}
	s := automatic.Service
	s.Witness.Region = "east"
	s.life, s.recoveries = t.Context(), map[string]*recovery{"wallet": automatic}
	// The participant is unregistered once Recover has looked at it, so each new recovery ends at once.
	tables := make(chan *registry.Table, 2)
	s.Witness.Table = func() *registry.Table {
		select {
		case table := <-tables:
			return table
		default:
			return registry.NewTable(nil)
		}
	}
	ask := func(resume bool) Progress {
		tables <- automatic.table
		tables <- automatic.table
		progress, _, err := s.Recover(Request{Database: "wallet", Resume: resume})
		if err != nil {
			t.Fatal(err)
		}
		s.wait()
		return progress
	}
	ask(true)
	if got := ask(false).Cases; !slices.Equal(got, automatic.state.Cases) {
		t.Errorf("the first command got the cases %q", got)
	}
	if got := ask(true).Cases; len(got) > 0 {
		t.Errorf("the second command got the cases %q", got)
	}
}

// The copy would mark the last replica before it finds that it has no source.
func TestNoSeedBeginsFromADatabaseThatIsSetAside(t *testing.T) {
	s := recovering(t, 0, inspected{}).Service
	s.Witness.Region = "east"
	endpoints := map[string]string{"east": "http://east", "west": "http://west"}
	table := registry.NewTable([]registry.Participant{{Name: "wallet", Placement: registry.Replicated, Can: &registry.Capabilities{Apply: true, History: true}, Endpoints: endpoints}})
	s.Witness.Table = func() *registry.Table { return table }
	s.Witness.Arbiter, _ = arbitertest.Start(t)
	for key, binding := range map[string]string{"east/wallet": `{"id":"e"}`, "west/wallet": `{"id":"w","generation":2,"aside":"waiting"}`} {
		if _, err := s.Witness.Arbiter.Put(t.Context(), "participant-store", arbiter.Row{Key: key, Value: []byte(binding)}); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := s.Witness.NextGeneration(t.Context(), participantstore.Site{Region: "east", Database: "wallet"}, 0); err != nil { // It reads the bindings.
		t.Fatal(err)
	}
	if err := s.CheckCopy("west"); err == nil || !strings.Contains(err.Error(), "set aside") {
		t.Errorf("got %v", err)
	}
}
