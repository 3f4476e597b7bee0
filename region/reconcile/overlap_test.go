package reconcile

import (
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"
)

func TestOverlappingStepsGiveTheSameReportSooner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const failing = 2 * requestsAtOnce
		took := map[bool]time.Duration{}
		for _, isConcurrent := range []bool{false, true} {
			r, rep, began := &Scanner{Concurrent: isConcurrent}, &ScanReport{}, time.Now()
			err := r.overlap(rep, 100, func(rep *ScanReport, i int) error {
				if i >= failing {
					return io.EOF
				}
				time.Sleep(time.Second - time.Duration(i))
				rep.Findings = append(rep.Findings, Finding{Slot: i})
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
