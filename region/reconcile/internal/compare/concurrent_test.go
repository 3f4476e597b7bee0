package compare

import (
	"errors"
	"io"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/lockstep-tx/lockstep/region/reconcile/internal/drifttest"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
	"github.com/lockstep-tx/lockstep/region/registry"
)

func TestOverlappingStepsGiveTheSameReportSooner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const failing = 2 * requestsAtOnce
		took := map[bool]time.Duration{}
		for _, isConcurrent := range []bool{false, true} {
			r, rep, began := &Scanner{Concurrent: isConcurrent}, &Report{}, time.Now()
			err := r.overlap(rep, 100, func(rep *Report, i int) error {
				if i >= failing {
					return io.EOF
				}
				time.Sleep(time.Second - time.Duration(i))
				rep.Findings = append(rep.Findings, findings.Finding{Slot: i})
				rep.open(1)
				return nil
			})
			took[isConcurrent] = time.Since(began)
			if !errors.Is(err, io.EOF) || rep.Open != failing || len(rep.Findings) != failing || rep.Findings[1].Slot != 1 {
				t.Errorf("concurrent %v: %+v, %v", isConcurrent, rep, err)
			}
		}
		if took[true] > took[false]/2 {
			t.Error(took)
		}
	})
}

func TestAConcurrentScanReportsWhatASequentialOneDoes(t *testing.T) {
	p := drifttest.NewPair(t, 40, 5)
	p.West.Behind("DELETE FROM lockstep_journal WHERE gid = ?", []byte(p.Rows[3].Gid))
	answers := map[string]string{"holds": unknownHold, "check": `[{"account":"bob","currency":"CNY","have":[0,5,0,9],"fold":[0,5,0,8],"transfers":[0,5,0,8]}]`}
	answers["audit"] = `{"fences":[],"malformed":[{"gid":"other","branch":"01"}]}`
	scan := func(concurrent bool) (*Report, looked) {
		var checks sync.WaitGroup
		checks.Add(2)
		endpoint := mockParticipant(t, func(route string) string {
			if route == "check" && concurrent { // Neither region's ledger answers until both are being checked.
				checks.Done()
				checks.Wait()
			}
			return answers[route]
		})
		r := newScanner(p)
		r.Ask, r.Moving, r.Concurrent = strangers{p}, time.Millisecond, concurrent
		endpoints := map[string]string{"east": endpoint, "west": endpoint}
		r.Table = registry.NewTable([]registry.Participant{{Name: "ledger", Endpoints: endpoints, Can: &registry.Capabilities{Apply: true}}, {Name: "unprobed", Endpoints: endpoints}})
		rep, err := r.Detect(t.Context(), drifttest.Base, drifttest.Base+1_000_000)
		if err != nil {
			t.Fatal(err)
		}
		return rep, r.looked
	}
	want, wantLooked := scan(false)
	if len(want.Findings) < 7 || want.Open == 0 || len(want.Unread) != 2 {
		t.Fatalf("the sequential scan reports too little for a comparison: %+v", want)
	}
	got, gotLooked := scan(true)
	exported := cmp.AllowUnexported(Report{}, findings.Finding{}, looked{}, findings.Together{}, Pacer{})
	if diff := cmp.Diff(want, got, exported, cmpopts.IgnoreFields(Report{}, "waited", "now")) + cmp.Diff(wantLooked, gotLooked, exported, cmpopts.IgnoreFields(looked{}, "begun")); diff != "" {
		t.Error(diff)
	}
}
