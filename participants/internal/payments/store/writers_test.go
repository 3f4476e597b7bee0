package store

import (
	"errors"
	"testing"
	"testing/synctest"
)

func TestOnlyOneCommitAtATimeWritesAVersion(t *testing.T) {
	write := func(account string, version int64) []Change {
		return []Change{{Account: "book", Add: map[string]int64{"n": 1}}, {Account: account, Write: &Record{Version: version}}}
	}
	ran := errors.New("the commit ran")
	for _, c := range []struct{ first, second error }{{nil, ErrConflict}, {ErrConflict, ran}, {ErrUnavailable, ran}} {
		synctest.Test(t, func(t *testing.T) {
			var w writers
			outcome, first, second := make(chan error), make(chan error, 1), make(chan error, 1)
			go func() { first <- w.inTurn(t.Context(), write("a", 1), func() error { return <-outcome }) }()
			synctest.Wait()
			go func() { second <- w.inTurn(t.Context(), write("a", 1), func() error { return ran }) }()
			for _, unrelated := range [][]Change{write("a", 2), write("b", 1)} {
				if err := w.inTurn(t.Context(), unrelated, func() error { return ran }); !errors.Is(err, ran) {
					t.Errorf("a commit of another version got %v", err)
				}
			}
			synctest.Wait()
			if len(second) > 0 {
				t.Error("the second commit did not wait")
			}
			outcome <- c.first
			if one, two := <-first, <-second; !errors.Is(one, c.first) || !errors.Is(two, c.second) || len(w.running) > 0 {
				t.Errorf("got %v and %v with %d versions left, want %v", one, two, len(w.running), c)
			}
		})
	}
}

func TestAStuckCommitDoesNotStopTheOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var w writers
		changes := []Change{{Account: "a", Write: &Record{Version: 1}}}
		if err := w.inTurn(t.Context(), changes, func() error {
			return w.inTurn(t.Context(), changes, func() error { return nil })
		}); err != nil {
			t.Error(err)
		}
	})
}
