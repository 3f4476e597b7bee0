package engine

import (
	"errors"
	"fmt"
	"testing"
)

func TestAFailedAdoptionAffectsOnlyItsSlot(t *testing.T) {
	t.Parallel()
	differs, down := errors.New("account differs"), errors.New("participant is down")
	one := errors.Join(fmt.Errorf("wrapped: %w", errors.Join(&AdoptionError{Slot: 1, Err: differs})))
	for _, c := range []struct {
		err  error
		slot int
		want error
	}{{nil, 1, nil}, {one, 1, differs}, {one, 2, nil}, {down, 2, down}, {errors.Join(one, down), 2, down}} {
		if got := adoptionFailure(c.err, c.slot); !errors.Is(got, c.want) {
			t.Errorf("slot %d of %q: got %v, want %v", c.slot, c.err, got, c.want)
		}
	}
}
