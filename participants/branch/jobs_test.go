package branch

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestAJobIsReportedWhileEveryRunFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, full := &Participant{clients: &clientCounts{}}, errors.New("the disk is full")
		for i, run := range []struct {
			after time.Duration
			err   error
			want  any
		}{
			{0, errors.New("a conflict"), nil},
			{9 * time.Second, nil, nil},
			{9 * time.Second, errors.New("a conflict"), nil},
			{9 * time.Second, full, nil},
			{2 * time.Second, full, "booking has been failing for 11s: the disk is full"},
			{time.Second, nil, nil},
		} {
			time.Sleep(run.after)
			p.ReportJob("booking", run.err)
			p.ReportJob("day end", nil)
			if got := p.clients.report(t.Context())["unready"]; got != run.want {
				t.Errorf("after run %d: %v, want %v", i, got, run.want)
			}
		}
	})
}
