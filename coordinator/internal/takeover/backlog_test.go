package takeover

import (
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
	"github.com/lockstep-tx/lockstep/region/journal"
	"github.com/lockstep-tx/lockstep/region/journal/sample"
	"github.com/lockstep-tx/lockstep/region/slot"
)

func TestRecoveryReadsOnlyNeededDecisionsOfABacklog(t *testing.T) {
	t.Parallel()
	arb, _ := arbitertest.Start(t)
	if err := arb.Init(t.Context(), []string{"east", "west"}, time.Now(), func(int) string { return "east" }); err != nil {
		t.Fatal(err)
	}
	j, err := journal.Open(t.Context(), "sqlite:"+filepath.Join(t.TempDir(), "journal.db"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = j.Close() }()
	s, eastEpoch := &Service{Dependencies: Dependencies{Arbiter: arb, Journal: j.Merged()}}, slot.Initial(1)
	const count = 2*decisionsPage + 50
	n, maker := slot.Of("backlog"), sample.Maker{Epoch: uint64(eastEpoch)}
	gid := func(i int) string { return fmt.Sprintf("{backlog}%03d", i) }
	var rows []engine.Row
	var group errgroup.Group
	for i := range count {
		row := maker.Row(sample.Payment{Gid: txn.Gid(gid(i)), BegunAt: time.Now().UnixMilli(), Decided: i == 120})
		rows = append(rows, row)
		group.Go(func() error {
			_, err := s.Arbiter.Decide(t.Context(), arbiter.Decision{Slot: n, Gid: gid(i), Epoch: eastEpoch, Body: row.Closed})
			return err
		})
	}
	if err := errors.Join(group.Wait(), s.Journal.Append(t.Context(), rows[:count-1])); err != nil {
		t.Fatal(err)
	}
	counts, err := s.Arbiter.CountDecisions(t.Context(), []int{n})
	if err != nil || counts[n] != count {
		t.Fatal(counts[n], err)
	}
	got, err := s.neededDecisions(t.Context(), n, count, []string{gid(7), "{backlog}undecided"})
	want := []string{gid(7), gid(120), gid(count - 1)} // an open record, unfinished, and not in the journal
	if gids := slices.Sorted(maps.Keys(got)); err != nil || !slices.Equal(gids, want) {
		t.Errorf("got %v, %v; want %v", gids, err, want)
	}
}
