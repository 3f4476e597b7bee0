package replica

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/region/eventlog"
)

func TestGatheredEventsWaitForNoSealAndAFailoverWaitsForThem(t *testing.T) {
	into := (&area{d: &deployment{t: t}, url: "sqlite:" + t.TempDir() + "/j"}).open()
	synctest.Test(t, func(t *testing.T) {
		p, seq := &puller{o: &origin{}, into: into, lanes: map[int]*lane{}}, uint64(0)
		gathers := func(kind record.Kind) bool {
			seq++
			return p.gather(&eventlog.Chunk{Messages: []eventlog.Message{{Event: &record.Event{Kind: kind, Epoch: 101, Head: record.Head{Seq: seq}}}}})
		}
		began := time.Now()
		if p.o.awaitGathered(t.Context()); gathers(record.KindDecision) || time.Since(began) != 0 {
			t.Error("a single event, or the failover of a silent region, had to wait")
		}
		p.o.traffic.Count(time.Now(), 100)
		time.Sleep(time.Second)
		p.gatherUntil = time.Time{}
		if !gathers(record.KindDecision) || !gathers(record.KindFinish) || p.held != 2 || gathers(record.KindSeal) {
			t.Errorf("%d events wait, want the decision and the finish", p.held)
		}
		if p.o.awaitGathered(t.Context()); !time.Now().After(p.gatherUntil) || gathers(record.KindDecision) {
			t.Error("events still wait when the failover freezes their chains")
		}
	})
}
