package control

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/coordinator/internal/health"
	"github.com/lockstep-tx/lockstep/region/failover"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/survival"
)

// This file has what lockstep region watch --continuous asks besides Health.

// FailingStore returns survival.Report.FailingStore for a coordinator's failing dependencies.
func FailingStore(failing map[string]string) (store string) {
	for name := range failing {
		if name != string(health.Kafka) { // Without it, the regions fetch events from each other.
			store = max(store, name)
		}
	}
	return store
}

// FailingService names a replicated participant that is down. A failover would not help any other, and would only move an overload.
func FailingService(table *registry.Table, components []health.Component) string {
	for _, c := range components {
		if part := table.Named(c.Name); c.Kind == health.Participant && c.NeedsFailover() && part != nil && part.EffectivePlacement() == registry.Replicated {
			return "participant " + c.Name
		}
	}
	return ""
}

// LacksService returns survival.Report.LacksService.
func LacksService(table *registry.Table, components []health.Component) bool {
	return FailingService(table, slices.DeleteFunc(slices.Clone(components), needsRecovery)) != ""
}

func needsRecovery(c health.Component) bool { return c.Store != "" }

// CannotCommit names the store or participant that stops all of a region's answering coordinators, or returns "".
func (s Monitor) CannotCommit(ctx context.Context, region string) (string, error) {
	return s.failingPart(ctx, region, func(health.Component) bool { return false })
}

// lacksServer is CannotCommit, except that a participant whose database only needs a recovery does not count.
func (s Monitor) lacksServer(ctx context.Context, region string) (bool, error) {
	part, err := s.failingPart(ctx, region, needsRecovery)
	return part != "", err
}

func (s deployment) failingPart(ctx context.Context, region string, isExcused func(health.Component) bool) (string, error) {
	var reports []survival.Report
	for _, c := range s.Regions.Statuses(ctx, region) {
		if c.Err == nil {
			reports = append(reports, survival.Report{Region: region, Member: c.Status.Member, FailingStore: FailingStore(c.Status.Failing)})
		}
	}
	if h := new(survival.Detector).Observe("", []string{region}, reports, 0)[0]; h.Failing > 0 {
		return h.Reports[0].FailingStore, nil
	}
	ctx, cancel := s.within(ctx)
	defer cancel()
	var components []health.Component
	if err := s.Regions.Call(ctx, region, http.MethodGet, health.Path, &components); adminclient.HasStatus(err, http.StatusNotFound) {
		return "", nil // Older releases lack the route.
	} else if err != nil {
		return "", fmt.Errorf("ask %s about its participants: %w", region, err)
	}
	table, err := registry.Load(ctx, s.Arbiter)
	if err != nil {
		return "", err
	}
	return FailingService(table, slices.DeleteFunc(components, isExcused)), nil
}

// FailoverLeft reports whether a failed region still owns slots, and returns the id of its unfinished failover, if there is one.
func (s Monitor) FailoverLeft(ctx context.Context, from, to string) (ownsSlots bool, unfinished string, _ error) {
	_, owners, ownersErr := s.membership(ctx)
	run, err := s.current(ctx)
	if err := cmp.Or(ownersErr, err); err != nil {
		return false, "", err
	}
	if run != nil && run.Plan.Kind == failover.Forced && run.Plan.From == from && run.Plan.To == to {
		unfinished = run.Plan.ID
	}
	return ownedBy(owners, from) > 0, unfinished, nil
}

// AbortPlanned aborts the handover or failback in progress, if there is one.
func (s Moves) AbortPlanned(ctx context.Context, a Actor, why string, progress func(string)) error {
	run, err := s.current(ctx)
	if err != nil || run == nil || run.Plan.Kind == failover.Forced {
		return err
	}
	change := StatusChange{ID: run.Plan.ID, To: failover.Aborting, Why: why}
	if run.Status.Ended() { // Only its lock is left.
		change.To = failover.Running
	}
	op, err := s.ChangeStatus(ctx, a, change)
	if err == nil {
		_, err = op.Drive(ctx, progress)
	}
	return err
}
