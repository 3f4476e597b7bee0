package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/server"
	"github.com/lockstep-tx/lockstep/region/failover"
	"github.com/lockstep-tx/lockstep/region/place"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file checks that accounts are usable. A slot can accept transactions while its participants have not adopted its accounts.

const (
	defaultAccountsWait = 30 * time.Second
	// verifyAccountsWait covers a coordinator that has only just started.
	verifyAccountsWait = 2 * time.Second
)

// accountsFlags belong to every command that completes a move.
type accountsFlags struct {
	AccountsWait time.Duration `help:"How long to wait for the moved accounts to become usable before reporting failure. Defaults to 30s." placeholder:"DURATION"`
}

// adoptionAt asks one coordinator for its adoptions. An older version reports only the failed ones.
func (a *asker) adoptionAt(ctx context.Context, base string, owners *slot.Map) (status engine.AdoptionStatus, err error) {
	err = a.askOne(ctx, base, http.MethodGet, "/v1/region/accounts", &status)
	var answer *statusError
	if !errors.As(err, &answer) || answer.status != http.StatusNotFound {
		return status, err
	}
	var old server.RegionStatus
	if err := a.askOne(ctx, base, http.MethodGet, "/v1/region/status", &old); err != nil {
		return status, err
	}
	status = engine.AdoptionStatus{Adopted: map[int]slot.Epoch{}, Failed: map[int]string{}}
	for n, owner := range owners {
		status.Adopted[n] = owner.Epoch
	}
	for _, n := range old.Unadopted {
		status.Failed[n] = "adoption failed; see the coordinator's log"
	}
	return status, nil
}

// unusable returns the cause for each of a region's slots whose accounts are not known to be adopted.
func (a *asker) unusable(ctx context.Context, region string, owners *slot.Map, slots []int) map[int]string {
	adopted, failed := map[int]bool{}, map[int]string{}
	unknown := "no coordinator reports them as adopted"
	out := map[int]string{}
	for _, base := range a.bases(region) {
		if !slices.ContainsFunc(slots, func(n int) bool { return !adopted[n] }) {
			break // the remaining coordinators may be down
		}
		status, err := a.adoptionAt(ctx, base, owners)
		unknown += because(err)
		maps.Copy(failed, status.Failed)
		for _, n := range slots {
			adopted[n] = adopted[n] || status.Adopted[n] >= owners[n].Epoch
		}
	}
	for _, n := range slots {
		if !adopted[n] || failed[n] != "" {
			out[n] = cmp.Or(failed[n], unknown)
		}
	}
	return out
}

// awaitAccounts waits until the accounts of a region's slots are usable. Its error names the remaining slots and the causes.
func (a *asker) awaitAccounts(ctx context.Context, region string, owners *slot.Map, slots []int, wait time.Duration) error {
	for end := time.Now().Add(wait); ; {
		causes := a.unusable(ctx, region, owners, slots)
		if slots = slices.Sorted(maps.Keys(causes)); len(slots) == 0 {
			return nil
		}
		if time.Now().After(end) {
			return fmt.Errorf("the accounts of %d slots are unusable in %s: %s", len(slots), region, causesText(causes))
		}
		select {
		case <-time.After(100 * time.Millisecond):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

func causesText(causes map[int]string) string {
	slots := map[string][]int{}
	for _, n := range slices.Sorted(maps.Keys(causes)) {
		slots[causes[n]] = append(slots[causes[n]], n)
	}
	return some(slices.Sorted(maps.Keys(slots)), func(cause string) string {
		return fmt.Sprintf("slots %s: %s", cut(slotList(slots[cause]), 60), shown(cut(cause, 600)))
	})
}

// checkMovedAccounts fails if a completed operation has left accounts unusable.
func (m *moveFlags) checkMovedAccounts(e *env, o *opened, r *failover.Run) error {
	ctx, cancel := m.within(e.ctx)
	defer cancel()
	owners, err := o.arbiter.Owners(ctx)
	if err != nil {
		return fmt.Errorf("their accounts could not be checked: %w", err)
	}
	byRegion := map[string][]int{}
	for _, n := range r.Plan.Slots {
		byRegion[owners[n].Region] = append(byRegion[owners[n].Region], n)
	}
	for region, slots := range byRegion {
		err = errors.Join(err, m.checkAccounts(e, o, region, owners, slots, cmp.Or(m.AccountsWait, defaultAccountsWait)))
		pinned, readErr := m.pinnedChecks(e, o, region, owners, slots)
		err = errors.Join(err, readErr)
		for _, ck := range pinned {
			if !ck.OK {
				err = errors.Join(err, fmt.Errorf("%s: %s", ck.Name, ck.Text))
			}
		}
	}
	return err
}

// accountChecks are the checks of region verify for the accounts, replicas and participants of one reachable region.
func (c *regionVerifyCmd) accountChecks(e *env, o *opened, v *regionView, views []regionView, owners *slot.Map) ([]check, error) {
	var slots []int
	for n, owner := range owners {
		if owner.Region == v.Region {
			slots = append(slots, n)
		}
	}
	checks := []check{{Name: "accounts in " + v.Region, OK: true, multiline: true, Text: fmt.Sprintf("adopted in all %d slots", len(slots))}}
	if err := c.checkAccounts(e, o, v.Region, owners, slots, verifyAccountsWait); err != nil {
		checks[0].OK, checks[0].Text = false, err.Error()
	}
	if problems := incompleteIn(v.Region, views...); len(problems) > 0 {
		checks = append(checks, check{Name: "replicas in " + v.Region, multiline: true, Text: "incomplete accounts: " + problemsText(problems)})
	} else if v.Status.ApplyStuck != "" {
		checks = append(checks, check{Name: "replicas in " + v.Region, Text: v.Status.ApplyStuck})
	}
	if err := c.checkEndpoints(e, o, v.Region); err != nil && len(slots) > 0 {
		checks = append(checks, check{Name: "participants in " + v.Region, Text: err.Error()})
	}
	pinned, err := c.pinnedChecks(e, o, v.Region, owners, slots)
	return append(checks, pinned...), err
}

// pinnedChecks has a check for each participant whose accounts in a region's slots are pinned to a failed region.
func (c *contextFile) pinnedChecks(e *env, o *opened, region string, owners *slot.Map, slots []int) (checks []check, err error) {
	recovering := slices.DeleteFunc(slices.Clone(slots), func(n int) bool { return owners[n].Lost == 0 })
	ctx, cancel := c.within(e.ctx)
	defer cancel()
	dep, err := o.arbiter.Deployment(ctx)
	if err != nil {
		return nil, err
	}
	table, err := registry.Load(ctx, o.arbiter)
	if err != nil {
		return nil, err
	}
	for _, p := range table.All() {
		if stay := pinnedElsewhere(&p, &dep, owners, recovering, region); stay != "" {
			// Declaring the placement accepts this outage.
			checks = append(checks, check{Name: "participant " + p.Name, OK: p.Placement == registry.Pinned,
				Text: fmt.Sprintf("placement %s: %s and are unavailable until that region has recovered", placementText(&p), stay)})
		}
	}
	return checks, nil
}

// checkEndpoints names the participants whose endpoint in a region does not answer. Adoption does not contact shared or pinned ones.
func (c *contextFile) checkEndpoints(e *env, o *opened, region string) error {
	ctx, cancel := c.within(e.ctx)
	defer cancel()
	table, err := registry.Load(ctx, o.arbiter)
	if err != nil {
		return err
	}
	var errs []error
	for _, p := range table.All() {
		if _, err := place.Probe(e.ctx, o.participants(c.Timeout), p.Endpoints[region]); errors.Is(err, fs.ErrPermission) {
			errs = append(errs, fmt.Errorf("participant %s in %s could not be checked: it refuses the branch-cert of %s", p.Name, region, c.Context))
		} else if err != nil {
			errs = append(errs, fmt.Errorf("participant %s does not answer in %s: %s; all of its accounts there are unusable", p.Name, region, shown(err.Error())))
		}
	}
	return errors.Join(errs...)
}
