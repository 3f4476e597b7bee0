package reconcile

import (
	"context"
	"testing"
	"time"
)

// awaitedWatch returns a watch that paused four minutes ago, of journals with a retention of 30 seconds.
func awaitedWatch(t *testing.T, p *pair) (*Watch, map[string]Class) {
	awaits := func() bool { return true }
	p.east.mux = newMux(&Served{Journal: p.east.j, Index: 1, Bodies: 30 * time.Second, AwaitsScans: awaits})
	p.west.mux = newMux(&Served{Journal: p.west.j, Index: 2, Bodies: 30 * time.Second, AwaitsScans: awaits})
	w, found, _ := p.watch(4 * time.Minute)
	w.Awaited = true
	if err := ResetCheckpoint(t.Context(), w.Arbiter, w.From); err != nil {
		t.Fatal(err)
	}
	return w, found
}

func (p *pair) trimWest(before int64) {
	p.t.Helper()
	if _, err := p.west.j.Trim(p.t.Context(), before, 0, 100); err != nil {
		p.t.Fatal(err)
	}
}

func TestExpiredRecordsAreComparedAfterAPauseUnlessTheyAreTrimmed(t *testing.T) {
	for _, waits := range []bool{true, false} {
		p := newPair(t, 0, 0)
		w, found := awaitedWatch(t, p)
		rows := p.paid(3, 3*time.Minute)
		p.append(rows)
		p.apply(rows)
		p.alter(&rows[1])
		cutoff, gid, want := time.Now().Add(-30*time.Second).UnixMilli(), "", NotCompared
		if waits {
			cutoff, gid, want = (&Checkpoint{To: w.From, At: 1}).TrimCutoff(cutoff), string(rows[1].Gid), RecordAltered
		}
		p.trimWest(cutoff)
		p.run(w, 4)
		if len(found) != 1 || found[gid] != want {
			t.Errorf("trimming waits: %t; the findings are %v, want %s", waits, found, want)
		}
	}
}

func TestTheLastTransactionsOfAReturnedRegionAreNotUnverified(t *testing.T) {
	p := newPair(t, 0, 0)
	w, found := awaitedWatch(t, p)
	p.run(w, 1)
	rows := p.paid(3, 2*time.Minute)
	p.append(rows)
	p.publish(rows)
	p.apply(rows)
	if err := w.Rec.LeaveOut("east"); err != nil {
		t.Fatal(err)
	}
	p.run(w, 3)
	p.trimWest(w.at.VerifiedTo())
	w.Rec = p.reconciler()
	p.run(w, 2)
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
	p := newPair(t, 0, 0)
	w, found := awaitedWatch(t, p)
	rows := p.paid(3, 3*time.Minute)
	p.append(rows)
	p.apply(rows)
	p.alter(&rows[1])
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
