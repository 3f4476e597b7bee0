package journal

import (
	"context"
	"slices"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/region/journal/sample"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// since asks on until the heads are at the end.
func since(t *testing.T, j *Journal, own int, heads *Heads, before int64) (*Heads, []int64) {
	t.Helper()
	var late []int64
	for {
		s, err := j.Since(context.Background(), own, heads, before)
		if err != nil {
			t.Fatal(err)
		}
		late = append(late, s.Late...)
		if heads = &s.Heads; !s.More {
			slices.Sort(late)
			return heads, late
		}
	}
}

// TestWhatIsWrittenLateIsToldWhateverTimeItBears: a coordinator that was killed leaves finishes that are written after a takeover. What
// is behind a gap is told when the gap is closed; what is past the time asked for is not late.
func TestWhatIsWrittenLateIsToldWhateverTimeItBears(t *testing.T) {
	t.Parallel()
	onEach(t, func(t *testing.T, url string) {
		j := open(t, url)
		rows := append(inSlot(&sample.Maker{Epoch: 101}, "a", 0, 6), inSlot(&sample.Maker{Epoch: 101}, "b", 0, 1)...)
		times := func(list ...engine.Row) (out []int64) {
			for _, r := range list {
				out = append(out, r.FinishedAt)
			}
			slices.Sort(out)
			return out
		}
		far := slices.Max(times(rows...)) + 1
		heads, late := since(t, j, 1, nil, far)
		if len(late) != 0 {
			t.Fatal(late)
		}
		for _, x := range []struct {
			written []engine.Row
			before  int64
			want    []int64
		}{
			{rows[:2], far, times(rows[:2]...)},
			{nil, far, nil},
			{rows[3:4], far, nil}, // the third is not here yet
			{rows[2:3], far, times(rows[2:4]...)},
			{rows[4:6], rows[5].FinishedAt, times(rows[4])},
			{rows[6:], far, times(rows[6])},
		} {
			mustAppend(t, j, x.written...)
			if heads, late = since(t, j, 1, heads, x.before); !slices.Equal(late, x.want) {
				t.Fatalf("late are %v, want %v", late, x.want)
			}
		}
		if _, late := since(t, j, 2, &Heads{}, far); len(late) != 0 {
			t.Fatalf("another origin's: %v", late)
		}
	})
}

// TestManyThatAreLateAreToldInParts: no answer passes more than so many events of a slot, and none is left out.
func TestManyThatAreLateAreToldInParts(t *testing.T) {
	t.Parallel()
	j := open(t, databases["sqlite"](t))
	rows := inSlot(&sample.Maker{Epoch: 101}, "a", 0, 2*sinceEvents)
	mustAppend(t, j, rows...)
	if _, late := since(t, j, 1, &Heads{}, rows[0].FinishedAt+1_000_000_000); len(late) != len(rows) {
		t.Fatalf("%d of %d", len(late), len(rows))
	}
}

// TestNumbersThatAreGivenAgainAfterACutAreLookedAtAgain: heads that know nothing of the cut are past what came after it.
func TestNumbersThatAreGivenAgainAfterACutAreLookedAtAgain(t *testing.T) {
	t.Parallel()
	f := forcedAt(5)
	j := open(t, databases["sqlite"](t))
	mustAppend(t, j, f.rows...)
	if _, err := j.Cut(t.Context(), f.n+1, slot.Seal{Epoch: 902, Forced: true}); err != nil { // another slot's epochs say nothing of this one's
		t.Fatal(err)
	}
	heads, _ := since(t, j, 2, &Heads{}, 0)
	if heads.Seqs[f.n] != 10 {
		t.Fatal(heads.Seqs[f.n])
	}
	if _, err := j.Cut(t.Context(), f.n, f.seal); err != nil {
		t.Fatal(err)
	}
	again := rowsOf(t, inSlot(&sample.Maker{Epoch: 302}, "a", 100, 4), f.again)
	mustAppend(t, j, again...)
	for _, want := range []int{len(again), 0} { // once, and then no more
		next, late := since(t, j, 2, heads, begin*2)
		if len(late) != want || next.Seqs[f.n] != 13 {
			t.Fatalf("%d are late, %d expected; head %d", len(late), want, next.Seqs[f.n])
		}
		heads = next
	}
}
