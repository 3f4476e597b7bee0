package control

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/failover"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/survival"
)

// This file records an operator's intentions under --survive region. The coordinators carry them out.

// OrderOptions are common to the requests of Automation.
type OrderOptions struct {
	Why string `json:"why,omitempty"`
	// DryRun returns the effect, and changes nothing.
	DryRun bool `json:"dry_run,omitempty"`
}

// DrainRequest empties a region until it is returned.
type DrainRequest struct {
	Region string `json:"region"`
	// To is the preferred target. By default it is the first current region.
	To string `json:"to,omitempty"`
	// KeepOut also forbids the region's promotion and recovery.
	KeepOut bool `json:"keep_out,omitempty"`
	OrderOptions
}

// ReturnRequest ends a drain.
type ReturnRequest struct {
	Region string `json:"region"`
	OrderOptions
}

// AutomationRequest turns automatic failovers, recoveries and failbacks on or off.
type AutomationRequest struct {
	On bool `json:"on"`
	OrderOptions
}

// Order describes a recorded intention.
type Order struct {
	// Effect says what the coordinators will do, and what that means for the protection.
	Effect string `json:"effect"`
}

// Drain records a drain. AwaitDrained waits for it.
func (s Automation) Drain(ctx context.Context, a Actor, req DrainRequest) (Order, error) {
	order := Order{fmt.Sprintf("The slots of %s move to another region, and stay there until region return. It takes over again only if no other region can serve.", req.Region)}
	if req.KeepOut {
		order.Effect = fmt.Sprintf("The slots of %s move to another region. Until region return, it is neither promoted nor recovered, so it is no protection against another region's loss.", req.Region)
	}
	if req.To == req.Region {
		return order, invalid("to", "it is the drained region itself")
	}
	if err := cmp.Or(s.inFile("region", req.Region), s.inFile("to", cmp.Or(req.To, req.Region))); err != nil {
		return order, err
	}
	return order, s.record(ctx, a, "drain", req.Region, req.OrderOptions, func(orders *arbiter.Orders) error {
		isTarget := func(name string) bool {
			_, isDrained := orders.Intentions.Drains[name]
			return name != req.Region && cmp.Or(req.To, name) == name && !isDrained && orders.Roster.Regions[name].State == survival.Current
		}
		if !slices.ContainsFunc(s.File.Names(), isTarget) {
			return fail(Conflict, Action{Kind: ShowStatus}, "the slots of %s have no target that is current and not drained; nothing was changed", req.Region)
		}
		orders.Intentions.Drains = withEntry(orders.Intentions.Drains, req.Region, survival.Drained{KeepOut: req.KeepOut, Who: s.nameOf(a), Why: req.Why})
		orders.Intentions.Heirs = withEntry(orders.Intentions.Heirs, req.Region, req.To)
		return nil
	})
}

// Return ends a drain. AwaitReturned waits for the slots.
func (s Automation) Return(ctx context.Context, a Actor, req ReturnRequest) (Order, error) {
	order := Order{fmt.Sprintf("Region %s rejoins if it is out, and gets its slots back once it is healthy.", req.Region)}
	if err := s.inFile("region", req.Region); err != nil {
		return order, err
	}
	return order, s.record(ctx, a, "return", req.Region, req.OrderOptions, func(orders *arbiter.Orders) error {
		if orders.Intentions.AutomationOff {
			return fail(Conflict, Action{}, "the automation is off, so no slot would return; run region automation on first; nothing was changed")
		}
		delete(orders.Intentions.Drains, req.Region)
		delete(orders.Intentions.Heirs, req.Region)
		delete(orders.Intentions.AbortedMillis, req.Region)
		orders.Roster = *orders.Roster.Forgive(req.Region)
		return nil
	})
}

// Switch turns the automation on or off.
func (s Automation) Switch(ctx context.Context, a Actor, req AutomationRequest) (Order, error) {
	order, state := Order{"The coordinators fail over, recover and fail back automatically."}, "on"
	if !req.On {
		state = "off"
		order.Effect = "No region is failed over, recovered or failed back automatically, so a region's loss needs region failover. Commits stay protected in the arbiter."
	}
	return order, s.record(ctx, a, "automation", state, req.OrderOptions, func(orders *arbiter.Orders) error {
		orders.Intentions.AutomationOff = !req.On
		return nil
	})
}

// record first tries a change on a reading, so that a refused command leaves no line in the audit.
func (s Automation) record(ctx context.Context, a Actor, act, subject string, options OrderOptions, change func(*arbiter.Orders) error) error {
	if err := cmp.Or(authorize(a), checkReason(options.Why)); err != nil {
		return err
	}
	checked := func(orders *arbiter.Orders) error {
		if orders.Roster.Phase != survival.On {
			return fail(Conflict, Action{Kind: ShowStatus}, "the deployment is not protected by --survive region, so no coordinator would act; use region handover; nothing was changed")
		}
		return change(orders)
	}
	ctx, cancel := s.within(ctx)
	defer cancel()
	orders, err := s.Arbiter.Orders(ctx)
	if err != nil {
		return fail(Unavailable, checkArbiter, "%w", err)
	}
	if err := cmp.Or(checked(&orders), s.requireNewCoordinators(ctx)); err != nil || options.DryRun {
		return err
	}
	return s.audited(ctx, a, act, subject+": "+options.Why, func() error { return s.Arbiter.ChangeOrders(ctx, checked) })
}

func (s Automation) requireNewCoordinators(ctx context.Context) error {
	reports, err := s.Arbiter.Reports(ctx, nil)
	if err != nil {
		return fail(Unavailable, checkArbiter, "%w", err)
	}
	for _, r := range reports {
		if !r.FollowsIntentions && !r.Stopping {
			return fail(Conflict, Action{Kind: ShowStatus}, "coordinator %s runs an older release, which would ignore this command; upgrade it; nothing was changed", r.Member)
		}
	}
	return nil
}

// AwaitDrained returns when the other regions serve all of a region's slots with their accounts. wait limits a period without progress.
func (s Automation) AwaitDrained(ctx context.Context, region string, wait time.Duration, progress func(string)) error {
	return s.awaitPlacement(ctx, region, wait, progress, pendingDrain)
}

// pendingDrain says what a region's drain still lacks, or returns "".
func pendingDrain(region string, orders *arbiter.Orders, owners *slot.Map) string {
	switch n := ownedBy(owners, region); {
	case n > 0:
		return fmt.Sprintf("%s has %d slots left", region, n)
	case orders.Intentions.Drains[region].KeepOut && !orders.Roster.IsOut(region): // Openings would wait for it.
		return region + " is not out yet"
	}
	return ""
}

// AwaitReturned returns when a region is current, and serves its slots with their accounts.
func (s Automation) AwaitReturned(ctx context.Context, region string, wait time.Duration, progress func(string)) error {
	return s.awaitPlacement(ctx, region, wait, progress, pendingReturn)
}

// pendingReturn says what a region's return still lacks, or returns "".
func pendingReturn(region string, orders *arbiter.Orders, owners *slot.Map) string {
	switch m := orders.Roster.Regions[region]; {
	case m.State != survival.Current:
		return fmt.Sprintf("%s is %s", region, m.State)
	case m.Displaced && ownedBy(owners, region) < slot.Count, orders.Intentions.AwaitsReturn(region, owners):
		return fmt.Sprintf("%s has %d slots, and waits for the others", region, ownedBy(owners, region))
	}
	return ""
}

// awaitPlacement waits until pending returns "", and every moved account has arrived.
func (s Automation) awaitPlacement(ctx context.Context, region string, wait time.Duration, progress func(string), pending func(string, *arbiter.Orders, *slot.Map) string) error {
	return s.await(ctx, wait, progress, func(ctx context.Context) (string, error) {
		orders, err := s.Arbiter.Orders(ctx)
		if err != nil {
			return "", err
		}
		owners, err := s.Arbiter.Owners(ctx)
		if err != nil {
			return "", err
		}
		if state := pending(region, &orders, owners); state != "" {
			reports, err := s.Arbiter.Reports(ctx, nil)
			return state + automaticStep(region, reports), err
		}
		if run, err := s.current(ctx); err != nil || run != nil {
			return "the slots are still moving", err
		}
		for _, name := range s.File.Names() {
			if ownedBy(owners, name) == 0 {
				continue
			}
			if status := s.region(ctx, name).Status; status == nil || len(status.Unadopted) > 0 {
				return name + " does not serve all of its accounts yet", nil
			}
		}
		return "", nil
	})
}

// automaticStep describes what the coordinators are doing for a region, or else what stops them. It returns "" if they report neither.
// A rejoin can take many minutes, and only its steps show that it is advancing.
func automaticStep(region string, reports []survival.Report) string {
	problem := ""
	for _, r := range slices.Backward(reports) { // The newest is last. A coordinator that was killed leaves its report behind.
		switch {
		case r.Stopping:
		case r.ProgressOf == region:
			return ": " + r.Progress
		case r.Problem != "":
			problem = cmp.Or(problem, ": "+r.Problem)
		}
	}
	return problem
}

// noteAbort keeps the coordinators from starting an aborted move again at once.
func (s Moves) noteAbort(ctx context.Context, plan *failover.Plan) error {
	ctx, cancel := s.within(ctx)
	defer cancel()
	orders, err := s.Arbiter.Orders(ctx)
	if err != nil || orders.Roster.Phase != survival.On || plan.Kind == failover.Forced {
		return err
	}
	if _, isDrained := orders.Intentions.Drains[plan.From]; isDrained {
		return fail(Conflict, Action{}, "%s is drained, so the coordinators would start this move again; run region return first, or region pause; nothing was changed", plan.From)
	}
	return s.Arbiter.ChangeIntentions(ctx, func(i *survival.Intentions) {
		i.AbortedMillis = withEntry(i.AbortedMillis, plan.To, time.Now().UnixMilli())
	})
}

// withEntry sets an entry of a map that may be nil.
func withEntry[V any](entries map[string]V, key string, value V) map[string]V {
	if entries == nil {
		entries = map[string]V{}
	}
	entries[key] = value
	return entries
}
