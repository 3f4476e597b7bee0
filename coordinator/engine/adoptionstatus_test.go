package engine

import (
	"errors"
	"fmt"
	"testing"

	"github.com/lockstep-tx/lockstep/region/slot"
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

func TestASlotThatHasReturnedIsAdoptedWithoutADeadDatabase(t *testing.T) {
	status := AdoptionStatus{Adopted: map[int]slot.Epoch{}, Failed: map[int]string{7: "unusable"}}
	status.noteSkipped([]Move{{Slot: 7, Owner: slot.Owner{Epoch: 401}}}, &SkippedError{Databases: []string{"bonus"}}, nil, AdoptionStatus{})
	status.noteAdopted(7, 201, true)
	if got := status.Without([]string{"bonus"}); got.Adopted[7] != 401 || len(got.Failed) > 0 || len(got.AtRisk) > 0 {
		t.Errorf("without the dead database: %+v", got)
	}
	if got := status.Without([]string{"wallets"}); got.Adopted[7] != 201 || got.Failed[7] == "" {
		t.Errorf("with the dead database: %+v", got)
	}
}
