package branch

import (
	"context"
	"fmt"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/barrier"
)

// Invariants is a participant's own check of its data. Drift scans turn violations into findings.
type Invariants struct {
	// Equations maps a name, such as "payments", to totals that must be equal, such as "debits" and "credits".
	// Count only the accounts whose home is here. The scan adds up the regions.
	Equations map[string]map[string]Total `json:"equations,omitempty"`
	// Violations maps a stable name to a description of any other fault. Include replicas: with replicated placement,
	// a violation counts only if every region describes it identically.
	Violations map[string]string `json:"violations,omitempty"`
}

// Total is one side of an equation.
type Total struct {
	// Posted is the sum of confirmed amounts. It must never decrease.
	Posted int64 `json:"posted"`
	// Pending is at least the sum that open tries will add to Posted. Read both in one snapshot.
	Pending int64 `json:"pending,omitempty"`
}

// InvariantsFunc checks a participant's data. isHome reports whether this database is an account's home.
type InvariantsFunc func(ctx context.Context, isHome func(account string) bool) (Invariants, error)

// ReportInvariants makes every full drift scan, and the end of each background pass, call check. Call it before serving requests.
func (p *Participant) ReportInvariants(check InvariantsFunc) { p.invariants = check }

func (p *Participant) readInvariants(ctx context.Context) (any, error) {
	var out struct {
		Invariants
		// Homes are the slots that the equations cover. It is empty if slots moved during the check.
		Homes []int `json:"homes"`
	}
	before, err := p.homeEpochs(ctx)
	if err != nil {
		return nil, err
	}
	if out.Invariants, err = p.invariants(ctx, func(account string) bool { return before[barrier.SlotOf(account)] != 0 }); err != nil {
		return nil, fmt.Errorf("check the invariants: %w", err)
	}
	after, err := p.homeEpochs(ctx)
	if err != nil || !slices.Equal(before, after) {
		return out, err
	}
	for n, epoch := range before {
		if epoch != 0 {
			out.Homes = append(out.Homes, n)
		}
	}
	return out, nil
}

// homeEpochs returns each slot's epoch, or 0 for a replica.
func (p *Participant) homeEpochs(ctx context.Context) ([]int64, error) {
	homes, err := p.barrier.State(ctx)
	if err != nil {
		return nil, fmt.Errorf("read the fences: %w", err)
	}
	epochs := make([]int64, barrier.SlotCount)
	for _, home := range homes {
		if home.Here {
			epochs[home.Slot] = home.Epoch
		}
	}
	return epochs, nil
}
