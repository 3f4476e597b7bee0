package reconcile

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
)

// peak adds transactions to both journals, at even distances from a time ago until now.
func (p *pair) peak(transactions int, length time.Duration) (rows []engine.Row) {
	for i := range transactions {
		rows = append(rows, p.paid(1, length*time.Duration(transactions-i)/time.Duration(transactions))...)
	}
	p.append(rows)
	p.publish(rows)
	p.apply(rows)
	return rows
}

// olderRelease answers like regions that lack some routes.
type olderRelease struct {
	*pair
	lacks []string
}

func (o olderRelease) Get(ctx context.Context, region, path string) ([]byte, error) {
	if route, _, _ := strings.Cut(path, "?"); slices.Contains(o.lacks, route) {
		return nil, errors.New("404 page not found")
	}
	return o.pair.Get(ctx, region, path)
}

// No window and no recheck runs during a step of the second pass. Its size must not depend on how quiet the step before was.
func TestAStepOfTheSecondPassIsBounded(t *testing.T) {
	const transactions = 2500
	p := newPair(t, 0, 0)
	rows := p.peak(transactions, 10*time.Minute)
	p.alter(&rows[0])
	for name, ask := range map[string]Asker{"this release": p, "an older release": olderRelease{p, []string{"/v1/drift/reach"}}} {
		t.Run(name, func(t *testing.T) {
			w, found, said := p.watch(time.Hour)
			w.Rec.Ask = ask
			w.at.To = time.Now().UnixMilli()
			w.stride = strideMax // The last pass ended in hours without traffic.
			var total, largest uint64
			note := w.Looked
			w.Looked = func(rep *Report, from, to int64, rest time.Duration) {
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
	p := newPair(t, 0, 0)
	rows := p.peak(transactions, 4*time.Minute)
	altered, deleted := &rows[10], &rows[300]
	p.alter(altered)
	p.west.behind("DELETE FROM lockstep_journal WHERE gid = ?", []byte(deleted.Gid))
	for name, c := range map[string]struct {
		ask  Asker
		most uint64
	}{"this release": {p, 6}, "an older release": {olderRelease{p, []string{"/v1/drift/checksums"}}, transactions}} {
		t.Run(name, func(t *testing.T) {
			w, found, said := p.watch(time.Minute)
			w.Rec.Ask, w.Memory, w.KeepUp = c.ask, &Memory{}, true
			w.at.To = time.Now().UnixMilli()
			w.at.At = w.at.To
			var compared uint64
			note := w.Looked
			w.Looked = func(rep *Report, from, to int64, rest time.Duration) {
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
