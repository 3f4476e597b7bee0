package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/region/place"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file names the accounts that are blocked, damaged or incompletely replicated.

// accountScanTimeout is the least time that a participant gets to read all its accounts.
const accountScanTimeout = time.Minute

// askAccounts collects the accounts that a region's movable participants list at a path. A participant may lack the route.
func (c *contextFile) askAccounts(e *env, o *opened, region, path string, timeout time.Duration) (problems []place.AccountProblem, err error) {
	ctx, cancel := c.within(e.ctx)
	defer cancel()
	table, err := registry.Load(ctx, o.arbiter)
	if err != nil {
		return nil, err
	}
	for _, p := range table.All() {
		if !p.Movable() || !strings.HasPrefix(p.Endpoints[region], "http") {
			continue
		}
		found, failed := listAccounts(e.ctx, o.participants(timeout), strings.TrimSuffix(p.Endpoints[region], "/")+path)
		if failed != nil {
			err = errors.Join(err, fmt.Errorf("the accounts of participant %s in %s could not be checked: %s", p.Name, region, shown(failed.Error())))
		}
		for _, problem := range found {
			problem.Region, problem.Participant = region, p.Name
			problems = append(problems, problem)
		}
	}
	return problems, err
}

func listAccounts(ctx context.Context, client *http.Client, address string) (_ []place.AccountProblem, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return nil, err
	}
	resp, err := client.Do(req)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, resp.Body.Close()) }()
	raw, err := io.ReadAll(io.LimitReader(resp.Body, mostDriftBytes))
	switch {
	case err != nil, resp.StatusCode == http.StatusNotFound:
		return nil, err
	case resp.StatusCode != http.StatusOK:
		return nil, fmt.Errorf("%s: %.300s", resp.Status, raw)
	}
	var answer struct{ Accounts []place.AccountProblem }
	err = json.Unmarshal(raw, &answer)
	return answer.Accounts, err
}

// checkAccounts waits until the accounts of a region's slots are usable. Its error names the others and the causes.
// Frozen, closed and at-risk accounts pass, because an operator chose those restrictions.
func (c *contextFile) checkAccounts(e *env, o *opened, region string, owners *slot.Map, slots []int, wait time.Duration) error {
	if len(slots) == 0 {
		return nil
	}
	end, a, query := time.Now().Add(wait), c.asker(e, o), url.Values{}
	unadopted := a.awaitAccounts(e.ctx, region, owners, slots, wait)
	if unadopted != nil {
		for n := range a.unusable(e.ctx, region, owners, slots) {
			query.Add("slot", strconv.Itoa(n))
		}
	}
	if err := c.checkEndpoints(e, o, region); err != nil {
		return errors.Join(unadopted, err)
	}
	for {
		problems, err := c.askAccounts(e, o, region, "/lockstep/unusable?"+query.Encode(), max(c.Timeout, accountScanTimeout))
		if problems = inSlots(problems, slots); len(problems) == 0 {
			return errors.Join(unadopted, err)
		}
		if time.Now().After(end) {
			return errors.Join(unadopted, err, fmt.Errorf("unusable accounts in %s: %s", region, problemsText(problems)))
		}
		select {
		case <-time.After(time.Second):
		case <-e.ctx.Done():
			return context.Cause(e.ctx)
		}
	}
}

func inSlots(problems []place.AccountProblem, slots []int) []place.AccountProblem {
	return slices.DeleteFunc(problems, func(p place.AccountProblem) bool { return !slices.Contains(slots, p.Slot) })
}

// problemsText lists accounts, one per line.
func problemsText(problems []place.AccountProblem) string {
	const most = 50
	text := strconv.Itoa(len(problems))
	for _, p := range problems[:min(len(problems), most)] {
		text += fmt.Sprintf("\n  %s (participant %s, slot %d): %s", shown(cmp.Or(p.Account, "all accounts")), p.Participant, p.Slot, shown(cut(p.Cause, 600)))
	}
	if len(problems) > most {
		text += fmt.Sprintf("\n  and %d more", len(problems)-most)
	}
	return text
}

// incompleteIn returns the accounts that any coordinator fails to replicate to a region.
func incompleteIn(region string, views ...regionView) (problems []place.AccountProblem) {
	for _, v := range views {
		if v.Status != nil {
			problems = append(problems, v.Status.Incomplete...)
		}
	}
	return slices.DeleteFunc(problems, func(p place.AccountProblem) bool { return p.Region != region })
}

// addBlocked completes the views of the reachable regions with their blocked accounts.
func (c *contextFile) addBlocked(e *env, o *opened, views []regionView) {
	var wg sync.WaitGroup
	for i := range views {
		if v := &views[i]; v.Status != nil {
			wg.Go(func() {
				var err error
				if v.Blocked, err = c.askAccounts(e, o, v.Region, "/lockstep/blocks", silence); err != nil {
					v.BlockedError = err.Error()
				}
			})
		}
	}
	wg.Wait()
}

func printAccounts(e *env, views []regionView) error {
	text := ""
	for _, v := range views {
		if v.Status != nil {
			for _, failed := range v.failures(func(string) bool { return false }) {
				text += fmt.Sprintf("FAILING: %s: %s\n", shown(failed.Name), shown(failed.Text))
			}
		}
		if len(v.Blocked) > 0 {
			text += fmt.Sprintf("blocked accounts in %s (docs/runbooks/handover-stuck.md): %s\n", v.Region, problemsText(v.Blocked))
		}
		if problems := incompleteIn(v.Region, views...); len(problems) > 0 && v.Status != nil {
			text += fmt.Sprintf("incomplete accounts in %s: %s\n", v.Region, problemsText(problems))
		}
		if v.BlockedError != "" {
			text += "warning: " + v.BlockedError + "\n"
		}
	}
	_, err := io.WriteString(e.out, text)
	return err
}

// warnIncomplete names the accounts that a failover of the slots would leave blocked.
func warnIncomplete(e *env, target regionView, slots []int) error {
	problems := inSlots(incompleteIn(target.Region, target), slots)
	if len(problems) == 0 {
		return nil
	}
	_, err := fmt.Fprintf(e.out, "warning: accounts that will be blocked in %s until they are repaired: %s\n", target.Region, problemsText(problems))
	return err
}
