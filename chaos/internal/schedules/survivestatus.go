package schedules

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
	"github.com/lockstep-tx/lockstep/chaos/proc"
	"github.com/lockstep-tx/lockstep/region/failover"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/survival"
)

// This file reads what the coordinators have done under --survive region.

// Keys of Outcome.Counts, for the steps that the coordinators have completed.
const (
	Failovers  = "failovers"
	Rejoins    = "rejoins"
	Promotions = "promotions from the arbiter"
)

// regionStatus is a region's entry in the output of region status.
type regionStatus struct {
	Region   string
	Slots    map[slot.Status]int
	Survival struct {
		Survives bool
		Partly   bool
		Why      string
		Problems []string
	}
}

func (p *player) awaitRegions(ctx context.Context, expected string, holds func(regionStatus) bool) error {
	return p.await(ctx, expected, func() error {
		var regions []regionStatus
		if err := p.decode(ctx, &regions, "region", "status"); err != nil {
			return err
		}
		if len(regions) > 0 && !slices.ContainsFunc(regions, func(r regionStatus) bool { return !holds(r) }) {
			return nil
		}
		return errors.Join(fmt.Errorf("status has %+v", regions), bench.Sleep(ctx, 2*time.Second)) // Each reading starts a process.
	})
}

func (p *player) awaitArbiter(ctx context.Context, expected string, holds func(proc.Survival) bool) (proc.Survival, error) {
	s, err := p.d.AwaitSurvival(ctx, p.HangAfter, holds)
	if err != nil {
		return s, &Violation{expected, err}
	}
	return s, nil
}

func (p *player) readArbiter(ctx context.Context) (proc.Survival, error) {
	return p.awaitArbiter(ctx, "the arbiter answers", func(proc.Survival) bool { return true })
}

// awaitCurrent waits until every region has rejoined. After a second relapse that takes minutes, so the suite ends the wait with region return.
func (p *player) awaitCurrent(ctx context.Context) error {
	for pending := slices.Clone(regionNames[:p.Regions]); ; {
		waitingIn := func(s proc.Survival) int {
			return slices.IndexFunc(pending, func(region string) bool { return s.IsOut(region) && s.Regions[region].Relapses > 1 })
		}
		s, err := p.awaitArbiter(ctx, "every region rejoins", func(s proc.Survival) bool {
			return waitingIn(s) >= 0 || len(s.NotCurrent(regionNames[:p.Regions])) == 0
		})
		i := waitingIn(s)
		if err != nil || i < 0 {
			return err
		}
		p.effect("%s had relapsed %d times, so region return ended its wait", pending[i], s.Regions[pending[i]].Relapses)
		if err := p.order(ctx, "return", pending[i], "--wait", "0"); err != nil {
			return err
		}
		pending = slices.Delete(pending, i, i+1)
	}
}

func (p *player) awaitProtected(ctx context.Context) error {
	if err := p.awaitCurrent(ctx); err != nil {
		return err
	}
	if _, err := p.awaitArbiter(ctx, "each region is current, and has its slots unless it has relapsed", func(s proc.Survival) bool {
		return p.isSettled(s) && !slices.ContainsFunc(p.d.All(), func(r *proc.Region) bool {
			return !s.Regions[r.Name].Displaced && s.Active[r.Name] < p.initialSlots(r.Name)
		})
	}); err != nil {
		return err
	}
	return p.awaitRegions(ctx, "status says that the deployment survives a region, and excepts exactly the standing faults", p.isProtected)
}

// countSteps adds the steps since its previous call to the scenario's counts.
func (p *player) countSteps(ctx context.Context) error {
	var total map[string]int64
	if err := p.await(ctx, "the history is intact", func() error {
		out, err := p.output(ctx, "region", "history", "-o", "json")
		if err == nil {
			total, err = stepsIn(out)
		}
		return err
	}); err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for name, n := range total {
		p.counts[name] = n - p.earlierSteps[name]
	}
	p.earlierSteps = total
	return nil
}

// stepsIn counts the completed steps in the output of region history.
func stepsIn(output string) (map[string]int64, error) {
	var recorded struct {
		Runs  []failover.Run
		Audit []struct{ Act, Text string }
	}
	if err := json.NewDecoder(strings.NewReader(output)).Decode(&recorded); err != nil {
		return nil, fmt.Errorf("decode the history: %w", err)
	}
	steps := map[string]int64{}
	for _, operation := range recorded.Runs {
		if operation.Plan.Kind == failover.Forced && operation.Status == failover.Done {
			steps[Failovers]++
		}
	}
	for _, line := range recorded.Audit {
		switch kind, _, _ := strings.Cut(line.Text, " "); {
		case line.Act != "survive region":
		case kind == string(survival.Admit):
			steps[Rejoins]++
		case kind == string(survival.Promote) && !strings.Contains(line.Text, "it is out"): // A promotion first puts the failed regions out.
			steps[Promotions]++
		}
	}
	return steps, nil
}
