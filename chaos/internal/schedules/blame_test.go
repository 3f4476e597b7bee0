package schedules

import (
	"strings"
	"testing"
)

func TestAHeadlineMustNameAFaultsComponentAndRegion(t *testing.T) {
	f := Fault{Kind: fullDisk, Region: "west", During: []Fault{{Kind: kafkaLeader, Region: "north"}}}
	for part, want := range map[string]bool{"journal west": true, "kafka north": true, "kafka east": false, "kafka west": false, "journal east": false, "clients west": false, "": false} {
		var h headline
		h.Part.Kind, h.Part.Region, _ = strings.Cut(part, " ")
		if got := f.explains(h); got != want {
			t.Errorf("%q is explained: %v", part, got)
		}
	}
}

func TestAnyTwoKindsOfRoutineWorkOverlap(t *testing.T) {
	seen := map[[2]string]bool{}
	for seed := range uint64(2000) {
		s := Draw(seed, true).WithRoutineWork(true, true)
		if err := s.validate(); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		f := s.Scenarios[len(s.Scenarios)-1]
		for _, inner := range f.During {
			seen[[2]string{f.Kind, inner.Kind}] = true
		}
		plain := Draw(seed, false).WithRoutineWork(false, false).Scenarios
		if len(regionsWith(fullDisk, plain))+len(regionsWith(wrongClock, plain)) > 0 {
			t.Fatalf("seed %d needs what the machine lacks", seed)
		}
	}
	if want := (len(routineWork) + 1) * len(routineWork); len(seen) != want {
		t.Errorf("%d of %d pairs: %v", len(seen), want, seen)
	}
}

func TestAWarningAboutKafkaIsNoHeadlineForADatabaseOutage(t *testing.T) {
	for kind, isWrong := range map[string]bool{"journal": false, "kafka": true, "verification": false} {
		var h headline
		h.Part.Kind, h.Part.Region = kind, "west"
		if got := h.assignsBlame() && !(Fault{Kind: survive, Outage: databaseOutage, Region: "west"}).explains(h); got != isWrong {
			t.Errorf("%s counts as wrong: %v", kind, got)
		}
	}
}

func TestAddedPartitionsMayFailRequestsOnlyFromTheirRestartOn(t *testing.T) {
	f := Fault{Kind: addedPartitions, Region: "east"}
	if reach := f.reachOf(f.label()); len(reach.Any)+len(reach.All) > 0 {
		t.Errorf("adding the partitions reaches %v", reach)
	}
	if reach := f.reachOf(Fault{Kind: kill, Region: "east"}.label()); strings.Join(reach.Any, " ") != "east" {
		t.Errorf("the restart reaches %v, want east", reach)
	}
}

func TestOnlyTheDisasterThatDamagesHistoryExplainsIt(t *testing.T) {
	for _, part := range []string{"divergence", "stopped slot"} {
		var h headline
		h.Part.Kind, h.Part.Region = part, "west"
		for f, want := range map[*Fault]bool{
			{Kind: forkedRegion, Region: "east"}:                 part == "stopped slot",
			{Kind: reversedFailover, Region: "west", To: "east"}: part == "divergence",
			{Kind: duplicateCoordinator, Region: "west"}:         false,
			{Kind: survive, Outage: disksOutage, Region: "west"}: false,
			{Kind: kill, Region: "west"}:                         false,
		} {
			if got := f.explains(h); got != want {
				t.Errorf("%s explains a %s: %v", f, part, got)
			}
		}
	}
}
