package journal

import (
	"math"
	"path/filepath"
	"slices"
	"testing"

	"github.com/lockstep-tx/lockstep/region/journal/sample"
	"github.com/lockstep-tx/lockstep/region/slot"
)

func succeed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestASeedSkipsExpiredEventsAndReopensNothing(t *testing.T) {
	onEach(t, func(t *testing.T, url string) {
		ctx, j := t.Context(), open(t, url)
		// The journal has a carry and an open decision, whose finish the source has deleted.
		before, seal, after, forgotten := moved(t)
		source := open(t, "sqlite:"+filepath.Join(t.TempDir(), "source.db"))
		target, feeder := j.Applier(ApplyConfig{Own: 1}), source.Applier(ApplyConfig{Own: 4})
		apply(t, target, Batch{Origin: 2, Offset: -1, Events: before})
		apply(t, feeder, Batch{Origin: 2, Offset: -1, Events: before})
		apply(t, feeder, Batch{Origin: 3, Offset: -1, Events: after})
		_, err := source.Trim(ctx, math.MaxInt64, math.MaxInt64, 100)
		succeed(t, err)
		own := inSlot(&sample.Maker{Epoch: 101}, "b", 0, 2)
		apply(t, feeder, Batch{Origin: 1, Offset: -1, Events: chainOfRows(own)})
		mustTrim(t, source, math.MaxInt64, 0, 100, 2)
		recent := inSlot(&sample.Maker{Epoch: 102}, "c", 0, 3)
		events := chainOfRows(recent)
		apply(t, feeder, Batch{Origin: 2, Offset: -1, Events: events[:3]})
		goal, err := source.SeedState(ctx, 4)
		succeed(t, err)
		apply(t, feeder, Batch{Origin: 2, Offset: -1, Events: events[3:]})
		page, err := source.SeedRows(ctx, 0)
		succeed(t, err)

		for _, crashes := range []bool{true, false} {
			s, err := j.BeginSeed(ctx, 1, goal, map[int][]slot.Seal{forgotten.Slot: {seal}})
			succeed(t, err)
			succeed(t, s.Add(ctx, page))
			if !crashes {
				succeed(t, s.Finish(ctx, goal))
			}
			positions, err := j.Applied(ctx)
			succeed(t, err)
			if is, err := j.SeedUnfinished(ctx); err != nil || is != crashes || (positions[[2]int{1, own[0].Slot}] == 0) != crashes {
				t.Fatalf("crashed %t: unfinished %t, applied %v, %v", crashes, is, positions, err)
			}
		}
		if left, _, err := j.UnfinishedIn(ctx, []int{forgotten.Slot}); err != nil || len(left[forgotten.Slot]) > 0 {
			t.Errorf("a failover would run a forgotten transaction again: %v", err)
		}
		if aside, err := j.Diverged(ctx, 2, forgotten.Slot); err != nil || len(aside) != 2 {
			t.Errorf("%d events are set aside, want the decision and the carry: %v", len(aside), err)
		}
		if tx, err := j.Get(ctx, own[1].Gid); err != nil || tx == nil || !tx.Trimmed || !tx.State.Phase.Commit() {
			t.Errorf("the trimmed commit: %+v, %v", tx, err)
		}
		if res := apply(t, target, Batch{Origin: 2, Offset: -1, Events: events[3:]}); res.Applied != 3 {
			t.Errorf("replication does not continue: %+v", res)
		}
		mustHave(t, j, recent...)

		s, err := j.BeginSeed(ctx, 1, goal, nil)
		succeed(t, err)
		_, err = j.Freeze(ctx, 2, []Frozen{{Slot: recent[0].Slot, Epoch: 102}})
		if succeed(t, err); s.Finish(ctx, goal) == nil {
			t.Error("a seed has finished during a failover")
		}
	})
}

func TestARepeatedCutKeepsThePositionOfAnExpiredLaterEpoch(t *testing.T) {
	onEach(t, func(t *testing.T, url string) {
		ctx, j, f := t.Context(), open(t, url), forcedAt(4)
		events := slices.Concat(f.old[:4], f.again)
		apply(t, j.Applier(ApplyConfig{Own: 1}), Batch{Origin: 2, Offset: -1, Events: events})
		chain, end := [2]int{2, f.n}, uint64(len(events))
		succeed(t, j.SetApplied(ctx, map[[2]int]uint64{chain: end}))
		mustTrim(t, j, math.MaxInt64, math.MaxInt64, 100, len(events)/2)
		_, err := j.Cut(ctx, f.n, f.seal)
		succeed(t, err)
		if positions, err := j.Applied(ctx); err != nil || positions[chain] != end {
			t.Errorf("applied up to %d, want %d: %v", positions[chain], end, err)
		}
	})
}

func TestAHandBackThatASeedOvertakesLowersNoPosition(t *testing.T) {
	onEach(t, func(t *testing.T, url string) {
		ctx, j, f := t.Context(), open(t, url), forcedAt(4)
		j.all[0].own.Store(2)
		end := Mark{Origin: 2, Slot: f.n, Epoch: 302, Head: f.again[len(f.again)-1].Head}
		goal := SeedState{Ends: []Mark{end}}
		s, err := j.BeginSeed(ctx, 2, goal, map[int][]slot.Seal{f.n: {f.seal}})
		succeed(t, err)
		succeed(t, s.Finish(ctx, goal))

		if j.ResumeOwnChain(ctx, f.n, slot.SealOf(302, end.Head.Seq, end.Head.Chain[:]), f.old[3].Head, false) == nil {
			t.Error("the chain was resumed before the seed's position")
		}
		if j.ResumeOwnChain(ctx, f.n, &f.seal, f.old[1].Head, true) == nil {
			t.Error("the seed's chain, whose events have expired, was taken for a fork")
		}
		_, err = j.Cut(ctx, f.n, f.seal)
		succeed(t, err)
		if published, err := j.Published(ctx, 2); err != nil || published[0].Head != end.Head {
			t.Errorf("published %+v, want event %d: %v", published, end.Head.Seq, err)
		}
	})
}
