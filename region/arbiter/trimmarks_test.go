package arbiter_test

import (
	"errors"
	"testing"

	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
)

func TestTrimMarksRiseOnlyUnderTheRosterThatWasRead(t *testing.T) {
	a, _ := arbitertest.Start(t)
	revise := func() arbiter.In {
		_, row, err := a.Roster(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		row.Value = []byte(`{"phase":"on"}`)
		if row.Rev, err = a.PutAll(t.Context(), row); err != nil {
			t.Fatal(err)
		}
		return row
	}
	outdated, current := revise(), revise()
	for _, c := range []struct {
		roster  arbiter.In
		seq     uint64
		refusal error
	}{{current, 5, nil}, {current, 3, nil}, {outdated, 9, arbiter.ErrChanged}} {
		if err := a.RaiseTrimMarks(t.Context(), arbiter.TrimMarks{1: {7: c.seq}}, c.roster); !errors.Is(err, c.refusal) {
			t.Errorf("raising to %d: %v", c.seq, err)
		}
		if marks, _, err := a.TrimMarks(t.Context()); err != nil || marks[1][7] != 5 {
			t.Fatalf("after raising to %d, the mark is not 5: %v", c.seq, err)
		}
	}
}
