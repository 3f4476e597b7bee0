package scenario

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/check"
	"github.com/lockstep-tx/lockstep/chaos/internal/accounttable"
	"github.com/lockstep-tx/lockstep/chaos/proc"
	"github.com/lockstep-tx/lockstep/chaos/tap"
	"github.com/lockstep-tx/lockstep/region/delay"
)

// This file finds mistakes in a topology file early, so that they are not reported as a fault's result.

// missingAfter is the number of 404 answers, with no success or refusal, after which a route counts as missing.
const missingAfter = 20

// checkReads makes the reads that the checkers will need.
func (r *running) checkReads(ctx context.Context) error {
	for _, m := range r.d.Members() {
		name := cmp.Or(m.Name, "participant")
		if err := r.checkOpenings(ctx, m); err != nil {
			return fmt.Errorf("%s: balances: %w", name, err)
		}
		if m.Replicated == nil {
			continue
		}
		if err := checkTable(ctx, m.Databases[0].Address, m.Replicated); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		if err := checkAdopted(ctx, m); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}

// checkTable names the key that is wrong.
func checkTable(ctx context.Context, address string, t *proc.AccountTable) error {
	if _, err := check.ReadStates(ctx, address); err != nil {
		return fmt.Errorf("replicated: this key requires a participant with replicated accounts, but their records cannot be read: %w", err)
	}
	for i, column := range columnsOf(t) {
		key, value := []string{"available", "held"}[i], column.Name
		_, err := check.ReadStates(ctx, address, column)
		switch {
		case err == nil:
			continue
		case errors.Is(err, accounttable.ErrNoTable):
			key, value = "table", t.Table
		case errors.Is(err, accounttable.ErrNoKey):
			key, value = "id", t.ID
		}
		return fmt.Errorf("replicated.%s is %q, which cannot be read from the participant's database; correct that key: %w", key, value, err)
	}
	return nil
}

// checkAdopted stops at a migration's row that is not an account, which would be taken for drift.
func checkAdopted(ctx context.Context, m *proc.Member) error {
	if len(m.Migrate) == 0 {
		return nil
	}
	for _, db := range m.Databases {
		states, err := check.ReadStates(ctx, db.Address, columnsOf(m.Replicated)...)
		if err != nil {
			return err
		}
		for _, id := range slices.Sorted(maps.Keys(states)) {
			if states[id].Postings == "" {
				return fmt.Errorf("migrate has inserted row %s, which was not adopted; set adopt: /adoption, and insert no row in west that east lacks", id)
			}
		}
	}
	return nil
}

// checkOpenings stops at a wrong opening balance, which would fail I1 for every account.
func (r *running) checkOpenings(ctx context.Context, m *proc.Member) error {
	if !m.HasBalance() {
		_, hasRecords, err := m.Replication(ctx)
		if err == nil && !hasRecords && m.Balances == "" {
			err = errors.New("the participant does not use replicated accounts, so this key is required to compare its regions")
		}
		return err
	}
	balances, err := r.d.HomeBalances(ctx, m)
	for _, id := range slices.Sorted(maps.Keys(balances)) {
		if balances[id] != proc.Deposit {
			return fmt.Errorf("account %s was opened with %d, but has %d; check the keys open and balances, and scale for decimals", id, proc.Deposit, balances[id])
		}
	}
	return err
}

// underCheckedLoad is underLoad, but ends at a mistake in the topology. It then sets Result.Unstarted and Result.Mistake.
func (r *running) underCheckedLoad(ctx context.Context) error {
	if r.o.Participant == nil {
		return r.underLoad(ctx)
	}
	mistake := r.checkReads(ctx)
	if mistake == nil {
		mistake = r.rehearse(ctx)
		if _, isMistake := errors.AsType[mistakeError](mistake); mistake != nil && (!isMistake || ctx.Err() != nil) {
			return mistake
		}
	}
	if mistake == nil {
		ctx, cancel := context.WithCancel(ctx)
		var watcher sync.WaitGroup
		watcher.Go(func() {
			defer cancel()
			for mistake == nil && delay.Wait(ctx, 2*time.Second) {
				mistake = missingRoute(r.d.Regions[0].Tap.Calls())
			}
		})
		err := r.underLoad(ctx)
		cancel()
		watcher.Wait()
		if mistake = cmp.Or(mistake, r.requests.Err()); mistake == nil {
			return err
		}
	}
	r.res.Unstarted, r.res.Mistake = true, true
	return mistake
}

func missingRoute(calls []tap.Call) error {
	type route struct{ branch, op string }
	notFound, served := map[route]int{}, map[route]bool{}
	for _, c := range calls {
		if at := (route{c.Branch, c.Op}); c.Status == http.StatusNotFound {
			notFound[at]++
		} else if c.Status == http.StatusOK || c.Status == http.StatusConflict {
			served[at] = true
		}
	}
	for at, n := range notFound {
		if n >= missingAfter && !served[at] {
			return fmt.Errorf("the %s of branch %s got 404 %d times and never succeeded; check its path", at.op, at.branch, n)
		}
	}
	return nil
}
