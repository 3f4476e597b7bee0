package schedule

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/region/reconcile/internal/compare"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/drifttest"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/remote"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/serve"
)

// olderRelease answers like regions that lack some routes.
type olderRelease struct {
	*drifttest.Pair
	lacks []string
}

func (o olderRelease) Get(ctx context.Context, region, path string) ([]byte, error) {
	if route, _, _ := strings.Cut(path, "?"); slices.Contains(o.lacks, route) {
		return nil, errors.New("404 page not found")
	}
	return o.Pair.Get(ctx, region, path)
}

// No window and no recheck runs during a step of the second pass. Its size must not depend on how quiet the step before was.
func TestAStepOfTheSecondPassIsBounded(t *testing.T) {
	const transactions = 2500
	p := drifttest.NewPair(t, 0, 0)
	rows := p.Peak(transactions, 10*time.Minute)
	p.Alter(&rows[0])
	for name, ask := range map[string]remote.Asker{"this release": p, "an older release": olderRelease{p, []string{"/v1/drift/reach"}}} {
		t.Run(name, func(t *testing.T) {
			w, found, said := newWatch(p, time.Hour)
			w.Scanner.Ask = ask
			w.at.To = time.Now().UnixMilli()
			w.stride = strideMax // The last pass ended in hours without traffic.
			var total, largest uint64
			note := w.Looked
			w.Looked = func(rep *compare.Report, from, to int64, rest time.Duration) {
				total += rep.Transactions
				largest = max(largest, rep.Transactions)
				note(rep, from, to, rest)
			}
			for w.at.Passed == 0 && len(*said) == 0 {
				w.second(t.Context())
			}
			if largest > secondRows+1 || total != transactions {
				t.Errorf("the largest step compared %d transactions, and all steps %d of %d", largest, total, transactions)
			}
			if len(found) != 1 || found[string(rows[0].Gid)] != findings.RecordAltered || len(*said) > 0 {
				t.Errorf("found %v; not compared: %v", found, *said)
			}
		})
	}
}

func TestARecheckFetchesOnlyTheSecondsThatDiffer(t *testing.T) {
	const transactions = 480
	p := drifttest.NewPair(t, 0, 0)
	rows := p.Peak(transactions, 4*time.Minute)
	altered, deleted := &rows[10], &rows[300]
	p.Alter(altered)
	p.West.Behind("DELETE FROM lockstep_journal WHERE gid = ?", []byte(deleted.Gid))
	for name, c := range map[string]struct {
		ask  remote.Asker
		most uint64
	}{"this release": {p, 6}, "an older release": {olderRelease{p, []string{"/v1/drift/checksums"}}, transactions}} {
		t.Run(name, func(t *testing.T) {
			w, found, said := newWatch(p, time.Minute)
			w.Scanner.Ask, w.Memory, w.KeepUp = c.ask, &Memory{}, true
			w.at.To = time.Now().UnixMilli()
			w.at.At = w.at.To
			var compared uint64
			note := w.Looked
			w.Looked = func(rep *compare.Report, from, to int64, rest time.Duration) {
				compared += rep.Transactions
				note(rep, from, to, rest)
			}
			w.recheck(t.Context())
			if len(found) != 2 || found[string(altered.Gid)] != findings.RecordAltered || found[string(deleted.Gid)] != findings.EventMissing || len(*said) > 0 {
				t.Errorf("found %v; not compared: %v", found, *said)
			}
			if compared > c.most {
				t.Errorf("%d transactions were compared, want at most %d", compared, c.most)
			}
		})
	}
}

// awaitedWatch returns a watch that paused four minutes ago, of journals with a retention of 30 seconds.
func awaitedWatch(t *testing.T, p *drifttest.Pair) (*Scheduler, map[string]findings.Class) {
	awaits := func() bool { return true }
	p.East.Mux = drifttest.NewMux(&serve.Served{Journal: p.East.Journal, Index: 1, Bodies: 30 * time.Second, AwaitsScans: awaits})
	p.West.Mux = drifttest.NewMux(&serve.Served{Journal: p.West.Journal, Index: 2, Bodies: 30 * time.Second, AwaitsScans: awaits})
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
		cutoff, gid, want := time.Now().Add(-30*time.Second).UnixMilli(), "", findings.NotCompared
		if waits {
			cutoff, gid, want = (&Checkpoint{To: w.From, At: 1}).TrimCutoff(cutoff), string(rows[1].Gid), findings.RecordAltered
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
	if err := w.Run(ctx, 1); err != nil || found[string(rows[1].Gid)] != findings.RecordAltered || w.at.At > time.Now().UnixMilli() {
		t.Errorf("found %v, with the checkpoint %+v: %v", found, w.at, err)
	}
}
