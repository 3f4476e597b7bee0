package routing

import (
	"errors"
	"testing"
)

func TestChoiceByCostSuccessRateAndBreaker(t *testing.T) {
	var r Router
	p := Policy{MinSuccessRate: 0.8, BreakerFailures: 3, BreakerSeconds: 3600}
	cheap, dear, failure := Candidate{Name: "z", Cost: 1}, Candidate{Name: "a", Cost: 2}, errors.New("timeout")
	choose := func(want string, result error, candidates ...Candidate) {
		t.Helper()
		name, done := r.Choose(p, candidates)
		if name != want {
			t.Fatalf("chose %q, want %q; z has %+v", name, want, r.Health(p, "z"))
		}
		if done != nil {
			done(result)
		}
	}
	for _, result := range []error{failure, ErrNotCounted, ErrNotCounted, ErrNotCounted, nil, failure, nil, nil} {
		choose("z", result, cheap, dear)
	}
	choose("a", nil, cheap, dear) // z succeeded in 3 of 5 calls.
	choose("z", failure, cheap, Candidate{Name: "a", Tries: 1})
	choose("z", failure, cheap)
	choose("z", failure, cheap)
	choose("", nil, cheap)
}
