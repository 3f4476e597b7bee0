package journal

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/journal/sample"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// onEachKind passes a function that creates empty databases.
func onEachKind(t *testing.T, run func(t *testing.T, fresh func(n int) []string)) {
	t.Parallel()
	for name, create := range databases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			run(t, func(n int) (urls []string) {
				for range n {
					urls = append(urls, create(t))
				}
				return urls
			})
		})
	}
}

func openAll(t *testing.T, urls ...string) *Journal {
	t.Helper()
	j, err := OpenAll(t.Context(), urls, nil)
	succeed(t, err)
	t.Cleanup(func() { succeed(t, j.Close()) })
	return j
}

func openPaired(t *testing.T, id int64, urls ...string) *Journal {
	t.Helper()
	j := openAll(t, urls...)
	succeed(t, errors.Join(j.InitIdentity(t.Context(), id), j.PairIdentity(t.Context(), id)))
	return j
}

func wantFailure(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Fatalf("got %v, want an error with %q", err, text)
	}
}

func wantUnopened(t *testing.T, text string, urls ...string) {
	t.Helper()
	_, err := OpenAll(t.Context(), urls, nil)
	wantFailure(t, err, text)
}

func wantIdentity(t *testing.T, j *Journal, want Identity) {
	t.Helper()
	if got, err := j.Identity(t.Context()); err != nil || got != want {
		t.Fatalf("identity %+v, want %+v: %v", got, want, err)
	}
}

// skewedRows has payments of region 2 in order of time. Half of them are in one slot.
func skewedRows(n int) (rows []engine.Row) {
	m := &sample.Maker{Epoch: 102}
	for i := range n {
		rows = append(rows, m.Row(sample.Payment{Gid: txn.Gid(fmt.Sprint([]string{"{hot}", "p"}[i%2], i)), BegunAt: begin + int64(100*i), Abort: i%5 == 0}))
	}
	return rows
}

// fillTables puts rows into every table.
func fillTables(t *testing.T, j *Journal, rows []engine.Row) {
	ctx, a := t.Context(), j.Applier(ApplyConfig{Own: 1})
	mustAppend(t, j, rows...)
	res := apply(t, a, Batch{Origin: 2, Part: 1, Offset: 7, Events: chainOfRows(rows), Poison: []Poison{{Slot: 0, Reason: "é"}, {Slot: 1023, Reason: "bad"}}})
	if res.Applied != 2*len(rows) || len(res.Stopped) != 2 || len(res.FirstApplied) < len(res.Marks)-2 {
		t.Fatalf("applied %d, stopped %v", res.Applied, res.Stopped)
	}
	mustTrim(t, j, rows[5].FinishedAt, 0, 100, 5)
	for _, n := range []int{1, 1022} {
		_, err := j.Cut(ctx, n, slot.Seal{Epoch: 101, Forced: true})
		seal := record.Event{Slot: n, Kind: record.KindSeal, Epoch: 201, Head: record.Head{Seq: 1}}
		succeed(t, errors.Join(err, j.AppendEvents(ctx, []record.Event{seal}), j.SetPublished(ctx, []Mark{{Origin: 1, Slot: n, Head: seal.Head}}),
			j.Acknowledge(ctx, 1, 2, map[int]uint64{n: 1}), j.SetApplied(ctx, map[[2]int]uint64{{1, n}: 1})))
	}
}

// contentOf returns the results of the reads that span all slots.
func contentOf(t *testing.T, j *Journal) []string {
	ctx, results := t.Context(), []string{}
	note := func(result any, err error) {
		t.Helper()
		succeed(t, err)
		results = append(results, fmt.Sprint(result))
	}
	note(j.Sums(ctx, 0, math.MaxInt64))
	note(j.Reach(ctx, 0, math.MaxInt64, 30))
	note(j.TrimmedBefore(ctx))
	note(j.UntrimmedSince(ctx))
	note(j.Published(ctx, 1))
	note(j.Applied(ctx))
	note(j.Acknowledged(ctx, 1))
	note(j.Cuts(ctx, 1))
	note(j.Offsets(ctx, 2))
	note(j.Since(ctx, 1, &Heads{}, 0))
	note(j.Merged().EventsAfter(ctx, 1, 1022, 0, 9))
	marks, err := j.Marks(ctx)
	for _, m := range marks {
		m.UpdatedAt = 0
		note(m, err)
	}
	for from, read := int64(0), 7; read == 7; from++ {
		read, from, err = j.FinishedBetween(ctx, from, math.MaxInt64, 7, func(tx *record.Tx, _ int) { note(tx.State.Gid, nil) })
		note(read, err)
	}
	for _, f := range []engine.Filter{{Slot: -1}, {Slot: slot.Of("hot")}, {Slot: -1, Phases: []txn.Phase{txn.PhaseAborted}}, {Slot: -1, Search: txn.Search{Text: "p1"}}} {
		for cursor, isFirst := "", true; isFirst || cursor != ""; isFirst = false {
			var page []*record.Tx
			page, cursor, err = j.List(ctx, f, cursor, 7, 0)
			succeed(t, err)
			for _, tx := range page {
				note(tx.State.Gid, nil)
			}
		}
	}
	return results
}

func wantContent(t *testing.T, j *Journal, want []string) {
	t.Helper()
	got := append(contentOf(t, j), "the end")
	for i, result := range append(want, "the end") {
		if got[i] != result {
			t.Fatalf("result %d is %.200s, want %.200s", i, got[i], result)
		}
	}
}

func TestSpreadDatabasesAnswerLikeOne(t *testing.T) {
	onEachKind(t, func(t *testing.T, fresh func(int) []string) {
		ctx, rows, one, three := t.Context(), skewedRows(120), openAll(t, fresh(1)...), openPaired(t, 1, fresh(3)...)
		fillTables(t, one, rows)
		fillTables(t, three, rows)
		wantContent(t, three, contentOf(t, one))
		want, err := one.Checksums(ctx, 0, math.MaxInt64)
		succeed(t, err)
		if got, err := three.Checksums(ctx, 0, math.MaxInt64); err != nil || !maps.Equal(got, want) {
			t.Errorf("checksums %v, want %v: %v", got, want, err)
		}
		_, _, err = three.List(ctx, engine.Filter{Slot: -1}, "5", 7, 0)
		wantFailure(t, err, "none that a listing gave")

		// Both divergences have the id 1 in their databases.
		before := int64(0)
		for _, n := range []int{1023, 0} {
			page, err := three.DivergencesBefore(ctx, before, true, 1)
			if err != nil || len(page) != 1 || page[0].Slot != n || page[0].Settled != "" {
				t.Fatalf("want slot %d unsettled: %+v, %v", n, page, err)
			}
			before = page[0].ID
			succeed(t, three.SettleDivergence(ctx, before, "done"))
		}
		if open, err := three.Divergences(ctx, 9); err != nil || len(open) > 0 {
			t.Errorf("still unsettled: %+v, %v", open, err)
		}
	})
}

func TestSpreadDatabasesMustBeTheOriginalList(t *testing.T) {
	onEachKind(t, func(t *testing.T, fresh func(int) []string) {
		ctx, urls := t.Context(), fresh(6)
		a, b, empty, whole, foreign := urls[0], urls[1], urls[2], urls[3], urls[4:]
		// This first start ends between two databases, and the next one completes it.
		wantFailure(t, openAll(t, a, a).InitIdentity(ctx, 7), "created as number 0 of 2")
		j := openAll(t, a, b)
		wantIdentity(t, j, Identity{})
		succeed(t, j.InitIdentity(ctx, 8))
		wantIdentity(t, j, Identity{ID: 7})
		succeed(t, j.PairIdentity(ctx, 7))

		wantUnopened(t, "created as number 1 of 2", b, a)
		wantUnopened(t, "created as number 0 of 2", a)
		wantUnopened(t, "created as number 0 of 2", a, b, empty)
		succeed(t, Migrate(ctx, b))
		if version, err := j.all[1].maxOf(ctx, "version", "lockstep_journal_version"); err != nil || version < 1000 {
			t.Errorf("an older release would open version %d: %v", version, err)
		}
		mustAppend(t, openAll(t, whole), payments("p", 1)...)
		wantFailure(t, openAll(t, whole, empty).InitIdentity(ctx, 9), "has a whole journal")
		openPaired(t, 9, whole)
		wantUnopened(t, "has a whole journal", whole, empty)

		mixed := Identity{Conflict: "journal databases 0 and 1 belong to different journals"}
		openPaired(t, 9, foreign...)
		wantIdentity(t, openAll(t, a, foreign[1]), mixed)
		replaced := openAll(t, a, empty)
		succeed(t, replaced.InitIdentity(ctx, 10))
		wantIdentity(t, replaced, Identity{Conflict: "journal database 1 is empty, and the others are in use"})
		succeed(t, replaced.PairIdentity(ctx, 10))
		wantIdentity(t, openAll(t, a, b), mixed)
	})
}

func TestSpreadWorkIsRepeatedAfterOneDatabaseFails(t *testing.T) {
	onEachKind(t, func(t *testing.T, fresh func(int) []string) {
		ctx, j, rows := t.Context(), openAll(t, fresh(2)...), skewedRows(40) // No probe runs without an identity.
		a, frozen := j.Applier(ApplyConfig{Own: 1}), []Frozen{{0, 103}, {1023, 103}}
		apply(t, a, Batch{Origin: 2, Offset: 3})
		j.all[1].markDown(errors.New("test"))
		told := map[int]bool{}
		j.OnAppend(func(rows []engine.Row, _ []record.Event) {
			for _, row := range rows {
				told[slot.ShardOf(row.Slot, 2)] = true
			}
		})
		batch := Batch{Origin: 2, Offset: 9, Events: chainOfRows(rows)}
		_, applyErr := a.Apply(ctx, batch)
		_, freezeErr := j.Freeze(ctx, 3, frozen)
		_, marksErr := j.Marks(ctx)
		_, sumsErr := j.Sums(ctx, 0, 1)
		_, _, listErr := j.List(ctx, engine.Filter{Slot: -1}, "", 5, 0)
		for i, err := range []error{applyErr, freezeErr, marksErr, sumsErr, listErr, j.Append(ctx, payments("own", 20))} {
			if slot.ErrorFor(err, 511) != nil || !errors.Is(slot.ErrorFor(err, 512), engine.ErrUnavailable) || slot.ErrorFor(fmt.Errorf("stopped: %w", err), 0) == nil {
				t.Errorf("call %d: %v", i, err)
			}
		}
		if !told[0] || told[1] {
			t.Errorf("rows of these databases would be published: %v", told)
		}
		_, _, err := j.FinishedBetween(ctx, 0, 1, 5, nil)
		wantFailure(t, err, "journal database 1 (slots 512-1023)")
		_, _, err = j.List(ctx, engine.Filter{Slot: 3}, "", 5, 0)
		succeed(t, err)

		j.all[1].gate.open()
		if offsets, err := j.Offsets(ctx, 2); err != nil || offsets[0] != 3 {
			t.Errorf("reading would continue at %v: %v", offsets, err)
		}
		apply(t, a, batch)
		mustHave(t, j, rows...)
		if marks, err := j.Freeze(ctx, 3, frozen); err != nil || len(marks) != 2 || marks[1].Frozen != 103 {
			t.Errorf("frozen: %+v, %v", marks, err)
		}
	})
}

func TestSpreadSeedBetweenDifferentCounts(t *testing.T) {
	onEachKind(t, func(t *testing.T, fresh func(int) []string) {
		ctx, rows, source, j := t.Context(), skewedRows(700), openAll(t, fresh(3)...), openAll(t, fresh(2)...)
		apply(t, source.Applier(ApplyConfig{Own: 3}), Batch{Origin: 2, Offset: -1, Events: chainOfRows(rows)})
		_, err := source.all[(source.of(slot.Of("hot")).index+1)%3].write.ExecContext(ctx, "UPDATE lockstep_journal SET id = id + 5000")
		succeed(t, err)
		goal, err := source.SeedState(ctx, 3)
		succeed(t, err)
		for _, crashes := range []bool{true, false} {
			s, err := j.BeginSeed(ctx, 1, goal, nil)
			succeed(t, err)
			for after := int64(0); after < goal.LastID; {
				page, err := source.SeedRows(ctx, after)
				succeed(t, errors.Join(err, s.Add(ctx, page)))
				after = page[len(page)-1].ID
			}
			if crashes {
				j.all[1].markDown(errors.New("test"))
			}
			failure := s.Finish(ctx, goal)
			j.all[1].gate.open()
			if isUnfinished, err := j.SeedUnfinished(ctx); err != nil || isUnfinished != crashes || (failure != nil) != crashes {
				t.Fatalf("crashed %t: unfinished %t, %v, %v", crashes, isUnfinished, failure, err)
			}
		}
		mustHave(t, j, rows...)
		if applied, err := j.Applied(ctx); err != nil || len(applied) != len(goal.Ends) {
			t.Errorf("%d of %d chains count as applied: %v", len(applied), len(goal.Ends), err)
		}
	})
}
