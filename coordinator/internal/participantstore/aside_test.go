package participantstore

import (
	"errors"
	"testing"

	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/storecheck"
	"github.com/lockstep-tx/lockstep/region/survival"
)

var (
	eastBank, westBank = Site{"east", "bank"}, Site{"west", "bank"}
	bothCurrent        = survival.Roster{Regions: map[string]survival.Member{"east": {State: survival.Current}, "west": {State: survival.Current}}}
	unwrittenRoster    = arbiter.In{Table: survival.Table, Row: arbiter.Row{Key: "roster"}}
)

// withReplica binds a second database of the participant, in west.
func withReplica(t *testing.T, can registry.Capabilities) (c *copies, east, west *Witness) {
	c, _, _ = withCopy(t)
	table := registry.NewTable([]registry.Participant{{Name: "bank", Can: &can, Endpoints: map[string]string{"east": c.url, "west": "http://127.0.0.1:1"}}})
	east, west = c.witnesses["east"], c.witnesses["west"]
	east.Table = func() *registry.Table { return table }
	west.Table = east.Table
	replica := east.Bindings()[eastBank]
	replica.ID, replica.Token, replica.revision = "replica", nil, 0
	must(t, east.store(t.Context(), westBank, replica))
	return c, east, west
}

func TestADatabaseThatIsSetAsideTakesNoCallAndNoGenerationUntilItIsResumed(t *testing.T) {
	c, east, west := withReplica(t, registry.Capabilities{Apply: true, History: true})
	ctx, id := t.Context(), east.Bindings()[eastBank].ID
	must(t, east.SetAside(ctx, []string{"bank"}, bothCurrent, unwrittenRoster))
	if c.acknowledges("east", "outdated") {
		t.Error("it took a try")
	}
	if err := west.SetAside(ctx, []string{"bank"}, bothCurrent, unwrittenRoster); err == nil {
		t.Error("the last replica was set aside too")
	}
	if _, err := east.NextGeneration(ctx, eastBank, 0); err == nil {
		t.Error("a recovery has begun while work is skipped")
	}
	if err := east.EndAside(ctx, id, east.Position(id).Generation); !errors.Is(err, errReplaced) {
		t.Errorf("its end without a recovery: %v", err)
	}

	recoverIt := func() int64 {
		must(t, east.ResumeAside(ctx, id, unwrittenRoster))
		generation, err := east.NextGeneration(ctx, eastBank, 0)
		must(t, err)
		return generation
	}
	interrupted := recoverIt()
	must(t, east.SuspendAside(ctx, id))
	current := recoverIt()
	if err := east.EndAside(ctx, id, interrupted); !errors.Is(err, errReplaced) {
		t.Errorf("the end of a recovery during which work was skipped: %v", err)
	}
	if east.IsIntact(id) {
		t.Error("it counts as intact before its copy is complete")
	}
	must(t, east.EndAside(ctx, id, current))
	if east.Replicas().IsIncomplete(eastBank) {
		t.Error("it is still set aside")
	}
	if !east.IsIntact(id) {
		t.Error("a recovery that is interrupted now would not resume without an operator")
	}
	if _, err := east.NextGeneration(ctx, eastBank, current); err != nil || east.IsIntact(id) {
		t.Errorf("a later recovery would copy nothing: %v", err)
	}
}

func TestTheArbiterKnowsEveryWriteOfARecoveryThatCountsAsIntact(t *testing.T) {
	_, east, west := withReplica(t, registry.Capabilities{Apply: true, History: true})
	ctx, id := t.Context(), east.Bindings()[eastBank].ID
	must(t, east.SetAside(ctx, []string{"bank"}, bothCurrent, unwrittenRoster))
	must(t, east.ResumeAside(ctx, id, unwrittenRoster))
	generation, err := east.NextGeneration(ctx, eastBank, 0)
	must(t, err)
	east.learnPositions([]storecheck.Position{{ID: id, Generation: generation, Lanes: map[string]int64{"copy": 7}}})
	must(t, east.EndAside(ctx, id, generation))

	must(t, west.readBindings(ctx))
	_, err = west.learnCheckpoints(ctx, id)
	if got := west.Position(id); err != nil || got.Lanes["copy"] != 7 {
		t.Errorf("a snapshot from the middle of the copy would satisfy %+v: %v", got, err)
	}
}

func TestAStaleWitnessSkipsNoDatabaseWhoseRecoveryHasBegun(t *testing.T) {
	_, east, other := withReplica(t, registry.Capabilities{Apply: true, History: true})
	ctx, bank := t.Context(), east.Table().Named("bank")
	must(t, east.SetAside(ctx, []string{"bank"}, bothCurrent, unwrittenRoster))
	for _, want := range []bool{true, false} {
		if got, err := east.MaySkip(ctx, bank, false); got != want || err != nil {
			t.Errorf("got %v, %v; want %v", got, err, want)
		}
		must(t, other.ResumeAside(ctx, east.Bindings()[eastBank].ID, unwrittenRoster))
	}
}

func TestADatabaseThatCannotBeCopiedIsNotSetAside(t *testing.T) {
	_, east, _ := withReplica(t, registry.Capabilities{Apply: true})
	if err := east.SetAside(t.Context(), []string{"bank"}, bothCurrent, unwrittenRoster); err == nil || east.Replicas().IsAside(eastBank) {
		t.Errorf("it was set aside: %v", err)
	}
}

func TestASharedDatabaseThatAnOlderReleaseHasRecoveredIsNotSkipped(t *testing.T) {
	_, east, _ := withReplica(t, registry.Capabilities{Apply: true, History: true})
	must(t, east.SetAside(t.Context(), []string{"bank"}, bothCurrent, unwrittenRoster))
	other := east.Bindings()[eastBank]
	other.Generation, other.Aside, other.revision = other.Generation+1, "", 0
	must(t, east.store(t.Context(), Site{"east", "other"}, other))
	if east.Replicas().IsIncomplete(eastBank) {
		t.Error("its postings would be skipped, although it takes calls")
	}
}
