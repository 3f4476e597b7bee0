package reconcile

import (
	"context"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/region/reconcile/internal/drifttest"
)

// awaitedWatch returns a watch that paused four minutes ago, of journals with a retention of 30 seconds.
func awaitedWatch(t *testing.T, p *drifttest.Pair) (*Scheduler, map[string]Class) {
	awaits := func() bool { return true }
	p.East.Mux = drifttest.NewMux(&Served{Journal: p.East.Journal, Index: 1, Bodies: 30 * time.Second, AwaitsScans: awaits})
	p.West.Mux = drifttest.NewMux(&Served{Journal: p.West.Journal, Index: 2, Bodies: 30 * time.Second, AwaitsScans: awaits})
	w, found, _ := newWatch(p, 4*time.Minute)
	w.Awaited = true
	if err := ResetCheckpoint(t.Context(), w.Arbiter, w.From); err != nil {
		t.Fatal(err)
	}
	return w, found
}

func TestExpiredRecordsAreComparedAfterAPauseUnlessTheyAreTrimmed(t *testing.T) {
	for _, waits := range []bool{true, false} {
		p := drifttest.NewPair(t, 0, 0)
		w, found := awaitedWatch(t, p)
		rows := p.Paid(3, 3*time.Minute)
		p.Append(rows)
		p.Apply(rows)
		p.Alter(&rows[1])
		cutoff, gid, want := time.Now().Add(-30*time.Second).UnixMilli(), "", NotCompared
		if waits {
			cutoff, gid, want = (&Checkpoint{To: w.From, At: 1}).TrimCutoff(cutoff), string(rows[1].Gid), RecordAltered
		}
		p.TrimWest(cutoff)
		runWindows(p, w, 4)
		if len(found) != 1 || found[gid] != want {
			t.Errorf("trimming waits: %t; the findings are %v, want %s", waits, found, want)
		}
	}
}

func TestTheLastTransactionsOfAReturnedRegionAreNotUnverified(t *testing.T) {
	p := drifttest.NewPair(t, 0, 0)
	w, found := awaitedWatch(t, p)
	runWindows(p, w, 1)
	rows := p.Paid(3, 2*time.Minute)
	p.Append(rows)
	p.Publish(rows)
	p.Apply(rows)
	if err := w.Scanner.LeaveOut("east"); err != nil {
		t.Fatal(err)
	}
	runWindows(p, w, 3)
	p.TrimWest(w.at.VerifiedTo())
	w.Scanner = newScanner(p)
	runWindows(p, w, 2)
	if len(found) > 0 {
		t.Errorf("the findings are %v", found)
	}
}

func TestTrimmingWaitsForAScanAtMostAnHour(t *testing.T) {
	const expired, hour = 10_000_000, 3_600_000
	for verified, want := range map[int64]int64{expired + 1: expired, expired - 1: expired - 1, 1: expired - hour} {
		if got := (&Checkpoint{To: verified, At: 1}).TrimCutoff(expired); got != want {
			t.Errorf("verified up to %d: the cutoff is %d, want %d", verified, got, want)
		}
	}
}

func TestACheckpointInTheFutureHidesNoDrift(t *testing.T) {
	p := drifttest.NewPair(t, 0, 0)
	w, found := awaitedWatch(t, p)
	rows := p.Paid(3, 3*time.Minute)
	p.Append(rows)
	p.Apply(rows)
	p.Alter(&rows[1])
	stored, err := LoadNamedCheckpoint(t.Context(), w.Arbiter, w.Name)
	if err != nil {
		t.Fatal(err)
	}
	stored.To, stored.At = time.Now().Add(3*time.Minute).UnixMilli(), time.Now().Add(8*time.Hour).UnixMilli()
	if _, err := put(t.Context(), w.Arbiter, w.Name, &stored, nil, 0); err != nil {
		t.Fatal(err)
	}
	w.Window = 2 * time.Hour
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	if err := w.Run(ctx, 1); err != nil || found[string(rows[1].Gid)] != RecordAltered || w.at.At > time.Now().UnixMilli() {
		t.Errorf("found %v, with the checkpoint %+v: %v", found, w.at, err)
	}
}
