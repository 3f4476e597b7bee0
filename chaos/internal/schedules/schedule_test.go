package schedules

import (
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/chaos/check"
	"github.com/lockstep-tx/lockstep/chaos/history"
	"github.com/lockstep-tx/lockstep/chaos/proc"
)

func TestDrawnSchedulesCanBeSavedAndCoverEveryOverlap(t *testing.T) {
	dir, seen := t.TempDir(), map[[2]string]bool{}
	for seed := range uint64(500) {
		if err := Draw(seed, true).Save(dir); err != nil {
			t.Fatal(err)
		}
		s, err := LoadSchedule(dir)
		if err != nil || !IsSchedule(dir) || !reflect.DeepEqual(s, Draw(seed, true)) {
			t.Fatalf("seed %d was loaded as %v: %v", seed, s, err)
		}
		for _, f := range s.Scenarios {
			for _, inner := range f.During {
				seen[[2]string{f.Kind, inner.Kind}] = true
			}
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

func TestTwentyOneSeedsDrawEveryDisaster(t *testing.T) {
	for first := range uint64(50) {
		var faults []Fault
		for seed := first; seed < first+21; seed++ {
			faults = append(faults, Draw(seed, true).Scenarios...)
		}
		for _, kind := range disasters {
			if len(regionsWith(kind, faults)) == 0 {
				t.Errorf("the seeds from %d have no %s", first, kind)
			}
		}
	}
}

func TestEveryDisasterHasASavedSchedule(t *testing.T) {
	files, err := filepath.Glob("../../cmd/lockstep-chaos/testdata/schedules/*.json")
	if err != nil {
		t.Fatal(err)
	}
	var faults []Fault
	for _, file := range files {
		s, err := LoadSchedule(file)
		if err != nil {
			t.Fatal(err)
		}
		faults = append(faults, s.Scenarios...)
	}
	for _, kind := range disasters {
		if len(regionsWith(kind, faults)) == 0 {
			t.Errorf("no saved schedule has %s", kind)
		}
	}
}

func TestAPayoutCannotExceedTheEarlierPayments(t *testing.T) {
	for amount, valid := range map[int64]bool{100: true, 101: false} {
		p := newPlayer(Schedule{}, Setup{Wallets: &proc.Deployment{Regions: [2]*proc.Region{{Accounts: []string{"early"}}, {Accounts: []string{"late"}}}}})
		committed := []check.Answer{{Value: history.Committed}}
		p.newPayment("ann", "early", 100).Answers = committed
		p.newPayment("ann", "early", 20).Answers = []check.Answer{{Value: history.Aborted}}
		p.newPayment("ann", "late", 30).Answers = committed
		o := p.newOrder(payout, "early", "early", 0)
		o.Effects[paidOut+"early"], o.earlierOrders = amount, len(p.orders)
		p.newPayment("ann", "early", 40).Answers = committed
		due, err := p.payoutsDue(map[string]int64{booked + "early": 140, booked + "late": 30})
		if (err == nil) != valid || due["early"] != amount || due["late"] != 30 {
			t.Errorf("a payout of %d: %v, %v", amount, due, err)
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
