package reconcile

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/region/reconcile/internal/compare"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/drifttest"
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
	for name, ask := range map[string]Asker{"this release": p, "an older release": olderRelease{p, []string{"/v1/drift/reach"}}} {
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
			if len(found) != 1 || found[string(rows[0].Gid)] != RecordAltered || len(*said) > 0 {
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
		ask  Asker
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
			if len(found) != 2 || found[string(altered.Gid)] != RecordAltered || found[string(deleted.Gid)] != EventMissing || len(*said) > 0 {
				t.Errorf("found %v; not compared: %v", found, *said)
			}
			if compared > c.most {
				t.Errorf("%d transactions were compared, want at most %d", compared, c.most)
			}
		})
	}
}
