package retries

import (
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/chaos/check"
)

func TestDrawnSchedulesCanBeSavedAndCoverEveryOverlap(t *testing.T) {
	dir, seen := t.TempDir(), map[[2]string]bool{}
	for seed := range uint64(100) {
		if err := Draw(seed, true).Save(dir); err != nil {
			t.Fatal(err)
		}
		s, err := LoadSchedule(dir)
		if err != nil || !IsSchedule(dir) || !reflect.DeepEqual(s, Draw(seed, true)) {
			t.Fatalf("seed %d was loaded as %v: %v", seed, s, err)
		}
		for _, f := range s.Scenarios {
			seen[[2]string{f.Kind, f.During[0].Kind}] = true
		}
		if len(regionsWith(fullDisk, Draw(seed, false).Scenarios)) > 0 {
			t.Errorf("seed %d fills a disk without volumes", seed)
		}
	}
	for _, outer := range operations {
		for _, inner := range slices.Concat(degradations, outages) {
			if !seen[[2]string{outer, inner}] {
				t.Errorf("no schedule has %s during %s", inner, outer)
			}
		}
	}
}

func TestShrinkKeepsOnlyTheFaultsThatMatter(t *testing.T) {
	s := PullRequest(1, false)
	s.Scenarios[0].During = []Fault{{Kind: slowDatabase, Region: "east", During: []Fault{{Kind: fullDisk, Region: "west"}}}}
	small := Shrink(s, func(s Schedule) bool {
		if err := s.validate(); err != nil {
			t.Error(err)
		}
		return slices.ContainsFunc(s.Scenarios, func(f Fault) bool { return f.Kind == handover && len(regionsWith(fullDisk, f.During)) > 0 })
	})
	if got, want := fmt.Sprint(small.Scenarios), "[handover east to west (meanwhile full-disk west)]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestInvalidSchedulesAreRefused(t *testing.T) {
	for faults, want := range map[string]string{
		``:                                    "at least one scenario",
		`{"kind":"flood","region":"east"}`:    "the kind must be",
		`{"kind":"kill","region":"north"}`:    "the region must be",
		`{"kind":"handover","region":"east"}`: `"to" must be`,
		`{"kind":"kill","regoin":"east"}`:     "unknown field",
		`{"kind":"kill","region":"east","during":[{"kind":"drift","region":"east"}]}`: "the kind must be",
	} {
		file := ScheduleFile(t.TempDir())
		if err := os.WriteFile(file, []byte(`{"workload":"payments","regions":2,"scenarios":[`+faults+`]}`), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := LoadSchedule(file); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", faults, err, want)
		}
	}
}

func TestAMissedColumnFailsTheSweep(t *testing.T) {
	result, err := judgeRecall([]sample{{Change: "shop_account/state", Classes: []string{"D06"}}, {Change: "new_table/amount"}})
	if err != nil || result.Verdict() != check.Failed || !strings.Contains(result.Arming, "recall 1 of 2") {
		t.Errorf("got %+v, %v", result, err)
	}
}
