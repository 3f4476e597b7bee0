package place

import (
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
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
