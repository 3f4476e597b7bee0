package reconcile

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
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
			saved, err := Save(t.Context(), a, slices.Clone(found), time.UnixMilli(base+int64(i)))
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
