package reconcile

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
		if err := other.put(t.Context(), a); err != nil {
			t.Fatal(err)
		}
		mine.Status = Repaired
		if err := mine.putRepaired(t.Context(), a); err != nil {
			t.Errorf("after %s: %v", meanwhile, err)
		}
		list, err := List(t.Context(), a)
		if i := slices.IndexFunc(list, func(f Finding) bool { return f.ID == mine.ID }); err != nil || i < 0 || string(list[i].Status) != want {
			t.Errorf("after %s: %+v, want %s: %v", meanwhile, list, want, err)
		}
	}
}
