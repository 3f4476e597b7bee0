package place

import (
	"context"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
	"github.com/lockstep-tx/lockstep/region/slot"
)

func TestTheArbiterCountsAsHeardFromTheStart(t *testing.T) {
	a, _ := arbitertest.Start(t)
	if err := a.Init(t.Context(), []string{"east", "west"}, time.Now(), func(int) string { return "east" }); err != nil {
		t.Fatal(err)
	}
	p, err := New(t.Context(), Config{Self: "east", Arbiter: a})
	if err != nil {
		t.Fatal(err)
	}
	if err := p.Arbiter(); err != nil {
		t.Fatalf("global durability is refused before Run: %v", err)
	}
}

func TestAnAnswerFromBeforeAPauseDoesNotCountAsHeardAfterIt(t *testing.T) {
	a, _ := arbitertest.Start(t)
	if err := a.Init(t.Context(), []string{"east", "west"}, time.Now(), func(int) string { return "east" }); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var wokeAt, heardAt time.Time
	a.FollowOwners(ctx, func(*slot.Map) { wokeAt = time.Now() }, func(askedAt time.Time) {
		heardAt = askedAt
		cancel()
	})
	if heardAt.IsZero() || !heardAt.Before(wokeAt) {
		t.Errorf("the arbiter counts as heard at %v, but its answer was handled at %v", heardAt, wokeAt)
	}
}
