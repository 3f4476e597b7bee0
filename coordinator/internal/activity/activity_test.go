package activity

import (
	"fmt"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/telemetry"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

func TestSeriesAddsUpCoordinatorsAndForgetsOldTraffic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var buckets []Bucket
		for _, phase := range []txn.Phase{txn.PhaseCommitted, txn.PhaseAborted} {
			r := &Recorder{Observer: telemetry.NewMetrics(nil), Participant: func(url string) string { return url }}
			for i := range 100 {
				r.Changed(engine.Change{Phase: txn.PhaseCommitting})
				r.Changed(engine.Change{Phase: phase, At: 15})
				r.Called(engine.CallResult{Call: &engine.Call{URL: fmt.Sprint(i)}, Outcome: txn.Unknown}, 1)
			}
			buckets = append(buckets, r.Buckets()...)
		}
		if _, participants := Series(buckets, time.Now()); len(participants) != 0 {
			t.Error("an incomplete step is reported")
		}
		total, participants := Series(buckets, time.Now().Add(Step))
		if p := total[len(total)-1]; p.PerSecond != 100 || p.Success != 0.5 || p.P50Millis != 15 || math.Abs(p.P99Millis-19.9) > 0.01 {
			t.Errorf("%+v", p)
		}
		calls := 0.0
		for _, points := range participants {
			calls += points[len(points)-1].PerSecond
		}
		if len(participants) > participantsMax+1 || calls != 100 {
			t.Errorf("%d participants with %v calls per second", len(participants), calls)
		}
		if _, participants := Series(buckets, time.Now().Add(Kept*Step)); len(participants) != 0 {
			t.Error("expired traffic is reported")
		}
	})
}

func TestOnlyTheTimeBeforeTheFirstRecordIsUnknown(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	for wantKnown, buckets := range map[int][]Bucket{0: nil, 5: {{Start: now.Add(-5 * Step).UnixMilli()}}, Kept - 1: {{Start: 1}}} {
		points, _ := Series(buckets, now)
		for i, p := range points {
			if want := i < len(points)-wantKnown; p.Unknown != want {
				t.Fatalf("%v: point %d is %+v", buckets, i, p)
			}
		}
	}
}
