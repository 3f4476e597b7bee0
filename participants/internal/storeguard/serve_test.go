package storeguard

import (
	"context"
	"testing"

	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// promoted is a synchronous standby that replays its last commit, and is promoted, just after the first read.
type promoted struct {
	Table
	reads  int64
	marked bool
}

func (p *promoted) Read(context.Context, []string) (State, error) {
	p.reads++
	return State{
		Identity: storecheck.Identity{ID: "db", Generation: 1}, Stored: "db",
		Lanes: map[string]int64{"lane": min(p.reads, 2)}, WrittenMillis: map[string]int64{"lane": 1},
	}, nil
}

func (*promoted) RequireWritable(context.Context) error { return nil }

func (p *promoted) ReplaceIdentity(context.Context, State, storecheck.Identity) error {
	p.marked = true
	return nil
}

func TestAStandbyThatCatchesUpDuringACheckIsNotMarked(t *testing.T) {
	var m Memory
	claim := &storecheck.Claim{Position: storecheck.Position{ID: "db", Generation: 1, Lanes: map[string]int64{"lane": 2}}}
	m.Hear(claim)
	standby := &promoted{}
	report, err := m.Serve(t.Context(), standby, storecheck.Request{Do: storecheck.DoCheck}, claim)
	if err != nil || standby.marked || report.Problem.Cause != storecheck.Unconfirmed {
		t.Errorf("marked: %v, problem: %v, error: %v", standby.marked, report.Problem, err)
	}
}
