package sweep

import (
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/check"
	"github.com/lockstep-tx/lockstep/chaos/proc"
	"github.com/lockstep-tx/lockstep/chaos/seed"
	"github.com/lockstep-tx/lockstep/region/rowdiff"
)

func TestARecordThatTheSweepDeletedIsNoRealLag(t *testing.T) {
	now := time.Now()
	w := &world{d: &proc.Deployment{Regions: [2]*proc.Region{{Name: "east"}, {Name: "west"}}}, takenGids: map[string]bool{}}
	w.latest = &reading{at: now, rows: map[string]*[2]*check.Decided{"g": {{Slot: 7, Finished: true, At: now.Add(-time.Hour).UnixMilli()}, nil}}}
	stalled := &finding{Class: "D19", Region: "west", Slot: 7}
	if !w.lags(stalled) {
		t.Error("a record that has not arrived must count as lag")
	}
	w.takenGids["g"] = true
	if w.lags(stalled) {
		t.Error("a deleted record has excused a false finding")
	}
}

func TestOnlyARepairOfItsOwnRecordFindsASample(t *testing.T) {
	sample := func(gid string) *Seed {
		return &Seed{class: &class{id: seed.D16, as: []string{"D16"}, journal: true}, Region: "west", Gid: gid}
	}
	repaired, untouched := sample("a"), sample("b")
	w := &world{seeds: []*Seed{repaired, untouched}, found: map[*Seed][]finding{}}
	w.creditRepairs([]finding{{ID: "1", Class: "D16", Region: "west", Gid: "a", Repair: "restore", Differences: []rowdiff.Difference{rowdiff.Lost("record")}}})
	if repaired.FoundAs != "D16" || repaired.Wrong != "" || !w.stillFound(repaired) || !untouched.Found.IsZero() {
		t.Errorf("repaired: %+v\nuntouched: %+v", repaired, untouched)
	}
}
