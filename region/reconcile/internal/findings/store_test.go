package findings

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/drifttest"
)

func TestScansThatStoreTheSameFindingsAtOnceAllSucceed(t *testing.T) {
	a, _ := arbitertest.Start(t)
	var found []Finding
	for i := range 50 {
		found = append(found, Finding{Class: AmountAltered, Region: "west", Account: fmt.Sprint("account", i), Repair: "set the counters"})
	}
	var scans errgroup.Group
	for i := range 4 {
		scans.Go(func() error {
			saved, err := Save(t.Context(), a, slices.Clone(found), time.UnixMilli(drifttest.Base+int64(i)))
			if err == nil && len(saved) != len(found) {
				return fmt.Errorf("scan %d returned %d findings", i, len(saved))
			}
			return err
		})
	}
	if err := scans.Wait(); err != nil {
		t.Error(err)
	}
	if list, err := List(t.Context(), a); err != nil || len(list) != len(found) {
		t.Errorf("%d findings are stored, want %d: %v", len(list), len(found), err)
	}
}

func TestARepairIsRecordedAlthoughAScanHasRewrittenItsFinding(t *testing.T) {
	a, _ := arbitertest.Start(t)
	for meanwhile, want := range map[string]string{string(Open): string(Repaired), string(Repaired): string(Repaired), string(Accepted): string(Accepted)} {
		saved, err := Save(t.Context(), a, []Finding{{Class: AmountAltered, Region: "west", Account: meanwhile, Repair: "set the counters"}}, time.UnixMilli(drifttest.Base))
		if err != nil {
			t.Fatal(err)
		}
		mine, other := saved[0], saved[0]
		other.Status, other.Text = Status(meanwhile), "seen again"
		if err := Put(t.Context(), &other, a); err != nil {
			t.Fatal(err)
		}
		mine.Status = Repaired
		if err := PutRepaired(t.Context(), &mine, a); err != nil {
			t.Errorf("after %s: %v", meanwhile, err)
		}
		list, err := List(t.Context(), a)
		if i := slices.IndexFunc(list, func(f Finding) bool { return f.ID == mine.ID }); err != nil || i < 0 || string(list[i].Status) != want {
			t.Errorf("after %s: %+v, want %s: %v", meanwhile, list, want, err)
		}
	}
}

func TestAnAcceptedExcessReopensOnlyIfItGrows(t *testing.T) {
	for excess, want := range map[string]Status{"9": Accepted, "31": Quarantined} {
		f := Finding{Class: Invariant, Status: Quarantined, Facts: excess}
		if f.goesOn(&Finding{Class: Invariant, Status: Accepted, Facts: "30"}); f.Status != want {
			t.Errorf("an excess of %s is %s", excess, f.Status)
		}
	}
}

// TestWhatWasRepairedLongAgoIsForgotten: the audit has it.
func TestWhatWasRepairedLongAgoIsForgotten(t *testing.T) {
	a, _ := arbitertest.Start(t)
	now := time.Now()
	for gid, ago := range map[string]time.Duration{"old": endedKept + time.Hour, "young": time.Hour} {
		list, err := Save(t.Context(), a, []Finding{{Class: BothApplied, Region: "east", Gid: gid, Text: "both"}}, now.Add(-ago))
		if err != nil {
			t.Fatal(err)
		}
		f := &list[0]
		f.Status, f.RepairedMillis = Repaired, now.Add(-ago).UnixMilli()
		if err := Put(t.Context(), f, a); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := Save(t.Context(), a, nil, now); err != nil {
		t.Fatal(err)
	}
	if all, err := List(t.Context(), a); err != nil || len(all) != 1 || all[0].Gid != "young" {
		t.Errorf("%+v, %v", all, err)
	}
}

// TestAPersonMayAcceptWhatIsNotListed: also where it has a repair, and whoever decides of what has none does not accept it with that.
func TestAPersonMayAcceptWhatIsNotListed(t *testing.T) {
	rest := Finding{ID: "rest", Class: SetBack, Status: Open, Rest: Open, Repair: "list the next ones"}
	one := Finding{ID: "one", Class: SetBack, Status: Quarantined, Gid: "g", Branch: "01"}
	if !slices.Contains(rest.Options(), Accept) || len(one.Alike([]Finding{rest, one}, Accept)) != 0 || len(rest.Alike([]Finding{rest, one}, Accept)) != 0 {
		t.Errorf("%v", rest.Options())
	}
}
