package reconcile

import (
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/compare"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
)

func TestABackgroundScanDoesNotReopenWhatWasRepairedMeanwhile(t *testing.T) {
	a, _ := arbitertest.Cluster(t, 1)
	finding, repairedAt := Finding{Class: AmountAltered, Region: "west", Account: "ann", Repair: "set the counters"}, time.Now()
	saved, err := Save(t.Context(), a, []Finding{finding}, repairedAt)
	if err != nil {
		t.Fatal(err)
	}
	saved[0].Status, saved[0].RepairedMillis = Repaired, repairedAt.UnixMilli()
	if err := findings.Put(t.Context(), &saved[0], a); err != nil {
		t.Fatal(err)
	}
	w := &Scheduler{Arbiter: a, Interval: time.Minute}
	for _, scan := range []struct {
		began time.Time
		want  Status
	}{{repairedAt.Add(-time.Second), Repaired}, {repairedAt.Add(time.Minute), Open}} {
		w.keep(t.Context(), nil, &compare.Report{Findings: []Finding{finding}, Behind: true}, scan.began)
		if list, err := List(t.Context(), a); err != nil || list[0].Status != scan.want {
			t.Errorf("%+v, %v; want %s", list, err, scan.want)
		}
	}
}
