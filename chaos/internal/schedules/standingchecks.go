package schedules

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/proc"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/reconcile"
)

// This file checks that the standing faults are present, and that they lower the protection of nothing else.

// unprotected returns the clauses in which status must name the standing faults. An outside service lowers no protection.
func (s Schedule) unprotected() (clauses []string) {
	for i, region := range regionNames[:s.Regions] {
		if s.hasStanding(deadParticipant) {
			clauses = append(clauses, fmt.Sprintf("%s cannot use its database of %s", region, retired))
		}
		if id := s.rejectedIn(i); id != "" {
			clauses = append(clauses, fmt.Sprintf("SQL in %s rejects the rows of these accounts, which stay usable: %s/%s", region, customers, id))
		}
	}
	slices.Sort(clauses)
	return clauses
}

// standingNames returns the names under which status lists the dead participant and the outside service.
func (p *player) standingNames() (names []string) {
	if p.hasStanding(deadParticipant) {
		names = append(names, retired)
	}
	if p.hasStanding(outsideService) {
		names = append(names, p.standing.receiver.address)
	}
	return names
}

// isProtected reports whether status says that everything but the standing faults survives a region.
func (s Schedule) isProtected(r regionStatus) bool {
	want := s.unprotected()
	if len(want) == 0 {
		return r.Survival.Survives
	}
	named := strings.Split(r.Survival.Why, "; ")
	slices.Sort(named)
	return r.Survival.Partly && !r.Survival.Survives && slices.Equal(named, want)
}

// isSettled does not wait for a failback beside a dead participant, because the failback waits for that participant's database.
func (s Schedule) isSettled(arbiter proc.Survival) bool {
	if s.hasStanding(deadParticipant) {
		return arbiter.IsRecovered()
	}
	return arbiter.IsSettled()
}

// requireStanding records the evidence of each standing fault after an outage. The load must be running.
func (p *player) requireStanding(ctx context.Context) error {
	if p.hasCustomers() {
		if err := p.more(ctx, "each customer pays despite the standing faults", int64(p.Regions), countOf(customerTransfer)); err != nil {
			return err
		}
	}
	if p.hasStanding(outsideService) {
		refusals, calls := p.standing.receiver.read(), 0
		for _, n := range refusals {
			calls += n
		}
		if calls == 0 {
			return &Violation{"the outside service is called", fmt.Errorf("it got no call for %d commits", p.counted(countOf(customerTransfer)))}
		}
		p.effect("the outside service has answered 503 to %d calls for %d messages", calls, len(refusals))
	}
	if i := slices.IndexFunc(p.standing.retired, (*proc.Node).Runs); i >= 0 {
		return fmt.Errorf("%w: %s runs", ErrNoEffect, p.standing.retired[i].Name)
	}
	if len(p.unprotected()) == 0 {
		return nil
	}
	if err := p.awaitProtected(ctx); err != nil {
		return err
	}
	p.effect("every region is current, and status excepts only these: %s", strings.Join(p.unprotected(), "; "))
	return nil
}

// scannedRestSince is scannedSince beside a dead participant. No scan is complete then, but the scanner must keep comparing the rest.
func (p *player) scannedRestSince(ctx context.Context, since time.Time) error {
	return p.d.AskArbiter(ctx, func(ctx context.Context, a *arbiter.Arbiter) error {
		checkpoint, err := reconcile.LoadNamedCheckpoint(ctx, a, "server")
		if err != nil {
			return fmt.Errorf("read the scanner's checkpoint: %w", err)
		}
		reached := time.UnixMilli(checkpoint.To)
		return need(reached.After(since), "it has reached %s, want %s", reached.Format(time.TimeOnly), since.Format(time.TimeOnly))
	})
}

// verifyRegions runs region verify. It may fail only in checks that name a standing fault, and must fail beside a dead participant.
func (p *player) verifyRegions(ctx context.Context) error {
	out, err := p.output(ctx, "region", "verify")
	if err == nil && p.hasStanding(deadParticipant) {
		return fmt.Errorf("region verify has succeeded although the participant %s is dead", retired)
	}
	if failsOnlyFor(p.standingNames(), out) {
		return nil
	}
	return err
}

// failsOnlyFor reports whether the output of region verify has a failed check, and whether each of those names one of some parts.
func failsOnlyFor(parts []string, output string) bool {
	hasFailed := false
	for line := range strings.Lines(output) {
		if !strings.HasPrefix(strings.TrimSpace(line), "FAIL") {
			continue
		}
		if !slices.ContainsFunc(parts, func(part string) bool { return strings.Contains(line, part) }) {
			return false
		}
		hasFailed = true
	}
	return hasFailed
}
