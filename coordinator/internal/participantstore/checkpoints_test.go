package participantstore

import (
	"errors"
	"testing"

	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// withSilentWest returns a deployment under --survive region whose regions reach only the arbiter.
func withSilentWest(t *testing.T) (c *copies, useCopy func()) {
	c, _, copied := withCopy(t)
	for _, w := range c.witnesses {
		w.Owners = func() *slot.Map { return &slot.Map{{Strict: true}} }
	}
	c.partitioned.Store(true)
	c.failedOver = "west"
	return c, func() { c.serving["east"].Store(copied) }
}

func (c *copies) deliverFromWest(before func()) error {
	return c.witnesses["west"].Checkpointed(c.t.Context(), "bank", func([]string) error {
		before()
		if !c.acknowledges("west", "definition") {
			c.t.Error("the original has refused west")
		}
		return nil
	})
}

func TestACopyThatLacksACheckpointIsRefusedAndDisplacesNothing(t *testing.T) {
	c, useCopy := withSilentWest(t)
	must(t, c.deliverFromWest(func() {}))
	original := c.serving["east"].Load()
	useCopy()
	if c.acknowledges("east", "at-copy") {
		t.Error("the copy took a try without west's delivery")
	}
	c.serving["east"].Store(original)
	if !c.acknowledges("east", "at-original") {
		t.Error("the original is refused")
	}
}

func TestADeliveryToTheOriginalIsNotAcknowledgedOnceACopyIsAdmitted(t *testing.T) {
	c, useCopy := withSilentWest(t)
	err := c.deliverFromWest(func() {
		useCopy()
		if !c.acknowledges("east", "at-copy") {
			t.Error("the copy, which lacks nothing yet, is refused")
		}
	})
	if !errors.Is(err, arbiter.ErrChanged) {
		t.Errorf("got %v", err)
	}
}
