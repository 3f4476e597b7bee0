package scenario

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/check"
	"github.com/lockstep-tx/lockstep/chaos/proc"
	"github.com/lockstep-tx/lockstep/chaos/workload"
	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/protocol"
)

// inspection reads the final state of one participant of a topology.
type inspection struct {
	*running
	member *proc.Member
	// replicas and records are the results of Member.Replication.
	replicas, records bool
	found             check.Participant
}

// readMembers inspects every participant of a topology, and adds the results to e.
func (r *running) readMembers(ctx context.Context, e *check.Evidence) error {
	e.Foreign = true
	e.Deposit = proc.Deposit
	var errs []error
	for _, m := range r.d.Members() {
		in := inspection{running: r, member: m, found: check.Participant{Name: cmp.Or(m.Name, "participant"), Prefix: m.Prefix, NoBalance: !m.HasBalance()}}
		if err := in.run(ctx, e); err != nil {
			errs = append(errs, fmt.Errorf("inspect %s: %w", in.found.Name, err))
		}
		e.Members = append(e.Members, in.found)
	}
	e.Balances = e.Members[0].Balances
	e.Bound = e.Members[0].Bound
	return errors.Join(errs...)
}

// compareAfterRetries adds I16 to a scenario that has its own load and checker.
func (r *running) compareAfterRetries(ctx context.Context) error {
	if !r.d.Foreign {
		return nil
	}
	e := &check.Evidence{}
	err := r.readMembers(ctx, e)
	e.Part = err != nil
	r.res.Checks = append(r.res.Checks, check.Regions(e))
	if competed := check.Competition(e); competed.Count > 0 {
		r.res.Checks = append(r.res.Checks, competed)
	}
	return err
}

// compare reads both regions, unless the accounts are pinned. once is as for converged.
func (in *inspection) compare(ctx context.Context, once bool) (err error) {
	if in.replicas, in.records, err = in.member.Replication(ctx); err != nil {
		return err
	}
	in.found.Pinned = !in.replicas && !in.member.Shared()
	if !in.found.Pinned {
		in.found.Regions, err = in.converged(ctx, once)
	}
	return err
}

func (in *inspection) run(ctx context.Context, e *check.Evidence) (err error) {
	if err := in.compare(ctx, e.Part); err != nil || e.Part {
		return err
	}
	if in.s.retries == nil && !in.s.isCareless {
		// The probes below open further accounts and post single branches, which would break the invariants.
		e.Application.Readings = append(e.Application.Readings, in.lastingReadings(ctx, in.member)...)
		for _, b := range in.member.Branches {
			in.found.Extras = append(in.found.Extras, b.Name)
		}
		if err := in.funds(ctx, check.Spent(e)); err != nil {
			return err
		}
	}
	if in.found.Regions.Equal() { // Otherwise a handover may have blocked the accounts.
		if in.found.Competed, err = workload.Compete(ctx, in.d, in.member); err != nil {
			return err
		}
	}
	// An open transaction or an incomplete cancel would change one region only, and be taken for the effect of reordering.
	if !in.replicas || !in.found.Regions.Equal() || !in.found.Cancelled.Equal() {
		return nil
	}
	if in.found.Applied, err = workload.Reorder(ctx, in.d, in.member); err != nil {
		return err
	}
	in.found.Reordered, err = in.converged(ctx, false)
	return err
}

// funds reads the balances, and looks for funds that are still on hold.
func (in *inspection) funds(ctx context.Context, spent map[string]int64) (err error) {
	if !in.member.HasBalance() {
		return nil
	}
	if in.found.Balances, err = in.d.HomeBalances(ctx, in.member); err != nil {
		return err
	}
	if table := in.member.Replicated; table != nil && table.Held != "" {
		in.found.Held = table.Table + "." + table.Held
		return nil
	}
	if !in.found.Regions.Equal() { // A handover may have blocked the accounts, which says nothing about holds.
		return nil
	}
	before, err := in.homes(ctx)
	if err != nil {
		return err
	}
	if in.found.Bound, err = workload.Unreleased(ctx, in.d, in.member, in.found.Balances, spent); err != nil {
		return err
	}
	after, err := in.homes(ctx)
	in.found.Cancelled = check.Comparison{before, after}
	return err
}

// converged reads both regions until replication has caught up or has stopped making progress. With once, it does not wait.
func (in *inspection) converged(ctx context.Context, once bool) (check.Comparison, error) {
	patience := in.scaled(cmp.Or(in.o.Quiet, quietLimit))
	var last check.Comparison
	for began, changed := time.Now(), time.Now(); ; {
		now, err := in.regions(ctx)
		if err != nil || once || now.Final() {
			return now, err
		}
		if !reflect.DeepEqual(now, last) {
			last = now
			changed = time.Now()
		}
		if time.Since(changed) > patience || time.Since(began) > slowRunnerLimit {
			return now, nil
		}
		if !delay.Wait(ctx, 200*time.Millisecond) {
			return now, ctx.Err()
		}
	}
}

func (in *inspection) homes(ctx context.Context) (check.States, error) {
	both, err := in.regions(ctx)
	homes := check.States{}
	for i, region := range in.d.Regions {
		for _, id := range region.Accounts {
			homes[id] = both[i][id]
		}
	}
	return homes, err
}

func (in *inspection) regions(ctx context.Context) (both check.Comparison, err error) {
	read := in.fromAPI
	if in.records {
		read = in.fromDatabase
	}
	for i, region := range in.d.Regions {
		if both[i], err = read(ctx, i); err != nil {
			return check.Comparison{}, fmt.Errorf("read the accounts in %s: %w", region.Name, err)
		}
	}
	return both, nil
}

func (in *inspection) fromDatabase(ctx context.Context, region int) (check.States, error) {
	address, t := in.member.Databases[region].Address, in.member.Replicated
	if !in.member.OpensAccounts() { // A cancelled insert leaves an empty record, and only in the account's home.
		states, err := check.ReadStates(ctx, address)
		if err != nil {
			return nil, err
		}
		states = states.Used()
		return states, in.addWrongRows(ctx, region, states)
	}
	if t == nil {
		return check.ReadStates(ctx, address)
	}
	return check.ReadStates(ctx, address, columnsOf(t)...)
}

// addWrongRows adds the rows of the team's tables that are not as their records say. Each names its region, so it differs from the other's.
// It has no postings, so a comparison waits for it: a row may wait briefly for its parent.
func (in *inspection) addWrongRows(ctx context.Context, region int, states check.States) error {
	status, body, err := proc.Send(ctx, http.MethodGet, in.member.URLs[region]+protocol.Check, nil, nil)
	if err != nil {
		return fmt.Errorf("ask for the rows that differ from their records: %w", err)
	}
	if status != http.StatusOK {
		return fmt.Errorf("%s answered %d %.200s", protocol.Check, status, body)
	}
	return states.AddWrongRows(in.d.Regions[region].Name, body)
}

// columnsOf returns the column available, and then held if there is one.
func columnsOf(t *proc.AccountTable) []check.Column {
	columns := []check.Column{{Table: t.Table, ID: t.ID, Name: t.Available}}
	if t.Held != "" {
		columns = append(columns, check.Column{Table: t.Table, ID: t.ID, Name: t.Held})
	}
	return columns
}

// fromAPI reads the balances route. Its key ACCOUNT is the field "balance", and ACCOUNT:NAME is the field NAME.
func (in *inspection) fromAPI(ctx context.Context, region int) (check.States, error) {
	values, err := in.member.BalancesIn(ctx, region)
	accounts := slices.Concat(in.d.Regions[0].Accounts, in.d.Regions[1].Accounts, in.d.RequestAccounts)
	states := check.States{}
	for key, value := range values {
		if id, field, _ := strings.Cut(key, ":"); slices.Contains(accounts, id) {
			states.Set(id, cmp.Or(field, "balance"), strconv.FormatInt(value, 10))
		}
	}
	return states, err
}
