package control

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/coordinator/internal/text"
	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/failover"
	"github.com/lockstep-tx/lockstep/region/place"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file checks that accounts are usable. A slot can accept transactions while its participants have not adopted its accounts.

const (
	defaultAccountsWait = 30 * time.Second
	// verifyAccountsWait covers a coordinator that has only just started.
	verifyAccountsWait = 2 * time.Second
	// accountScanTimeout is the least time that a participant gets to read all its accounts.
	accountScanTimeout = time.Minute
)

// accountDepth says how many accounts a participant checks for damage. It always reports all blocked accounts.
type accountDepth int

const (
	allAccounts accountDepth = iota
	// sampleAccounts keeps the duration of a move independent of the number of accounts.
	sampleAccounts
)

// checkMovedAccounts fails if a completed operation has left accounts unusable.
func (s Accounts) checkMovedAccounts(ctx context.Context, r *failover.Run, wait time.Duration) error {
	owners, err := s.owners(ctx)
	if err != nil {
		return fmt.Errorf("their accounts could not be checked: %w", err)
	}
	byRegion := map[string][]int{}
	for _, n := range r.Plan.Slots {
		byRegion[owners[n].Region] = append(byRegion[owners[n].Region], n)
	}
	for region, slots := range byRegion {
		err = errors.Join(err, s.checkAccounts(ctx, region, owners, slots, wait, sampleAccounts))
		pinned, readErr := s.pinnedChecks(ctx, region, owners, slots)
		err = errors.Join(err, readErr)
		for _, check := range pinned {
			if !check.OK {
				err = errors.Join(err, fmt.Errorf("%s: %s", check.Name, check.Text))
			}
		}
	}
	return err
}

// accountChecks checks the accounts, replicas and participants of one reachable region.
func (s Accounts) accountChecks(ctx context.Context, r *Region, regions []Region, owners *slot.Map) ([]Check, error) {
	slots := allSlots.ownedBy(owners, r.Region)
	checks := []Check{{Name: "accounts in " + r.Region, OK: true, List: true, Text: fmt.Sprintf("adopted in all %d slots", len(slots))}}
	if err := s.checkAccounts(ctx, r.Region, owners, slots, verifyAccountsWait, allAccounts); err != nil {
		checks[0].OK, checks[0].Text = false, err.Error()
	}
	passed, passedErr := s.passed(ctx)
	left, err := s.spared(ctx)
	if err := errors.Join(passedErr, err); err != nil {
		return nil, err
	}
	isExcused := func(p place.AccountProblem) bool {
		return passed.hasAccount(p) || slices.Contains(left.unchecked, p.Participant)
	}
	if problems := slices.DeleteFunc(IncompleteIn(r.Region, regions...), isExcused); len(problems) > 0 {
		checks = append(checks, Check{Name: "replicas in " + r.Region, List: true, Text: "incomplete accounts: " + AccountList(problems)})
	} else if passed.stall(r.Status) != "" {
		checks = append(checks, Check{Name: "replicas in " + r.Region, Text: r.Status.ApplyStuck})
	}
	if err := s.checkEndpoints(ctx, r.Region); err != nil && len(slots) > 0 {
		checks = append(checks, Check{Name: "participants in " + r.Region, Text: err.Error()})
	}
	pinned, err := s.pinnedChecks(ctx, r.Region, owners, slots)
	return append(checks, pinned...), err
}

// checkAccounts waits until the accounts of a region's slots are usable. Its error names the others and the causes.
// Frozen, closed and at-risk accounts pass, because an operator chose those restrictions.
func (s Accounts) checkAccounts(ctx context.Context, region string, owners *slot.Map, slots []int, wait time.Duration, depth accountDepth) error {
	if len(slots) == 0 {
		return nil
	}
	deadline, query := time.Now().Add(wait), url.Values{}
	causes := s.unadopted(ctx, region, owners, slots)
	for len(causes) > 0 && time.Now().Before(deadline) {
		if err := delay.Sleep(ctx, 100*time.Millisecond); err != nil {
			return err
		}
		causes = s.unadopted(ctx, region, owners, slices.Sorted(maps.Keys(causes)))
	}
	var unadopted error
	if len(causes) > 0 {
		unadopted = fmt.Errorf("the accounts of %d slots are unusable in %s: %s", len(causes), region, causeList(causes))
	}
	for n := range causes {
		query.Add("slot", strconv.Itoa(n))
	}
	if depth == sampleAccounts {
		query.Set("sample", "true")
	}
	only := make([]string, len(slots))
	for i, n := range slots {
		only[i] = strconv.Itoa(n)
	}
	if err := s.checkEndpoints(ctx, region); err != nil {
		return errors.Join(unadopted, err)
	}
	for {
		problems, err := s.listAccounts(ctx, region, protocol.Unusable+"?"+query.Encode()+"&only="+strings.Join(only, ","), max(s.Timeout, accountScanTimeout, wait))
		if s.passesBlocked {
			problems = slices.DeleteFunc(problems, isAdoptionBlock)
		}
		if problems = inSlots(problems, slots); len(problems) == 0 {
			return errors.Join(unadopted, err)
		}
		if time.Now().After(deadline) {
			return errors.Join(unadopted, err, fmt.Errorf("unusable accounts in %s: %s", region, AccountList(problems)))
		}
		if err := delay.Sleep(ctx, time.Second); err != nil {
			return err
		}
	}
}

// unadopted returns the cause for each of a region's slots whose accounts are not known to be adopted.
func (s Accounts) unadopted(ctx context.Context, region string, owners *slot.Map, slots []int) map[int]string {
	adopted, failed, running := map[int]bool{}, map[int]string{}, map[int]string{}
	unknown := "no coordinator reports them as adopted"
	for _, base := range s.Regions.Addresses(region) {
		if !slices.ContainsFunc(slots, func(n int) bool { return !adopted[n] }) {
			break // The remaining coordinators may be down.
		}
		status, err := s.adoptionAt(ctx, base, owners)
		unknown += because(err)
		maps.Copy(failed, status.Failed)
		for _, n := range status.Running {
			running[n] = "their adoption is still in progress; a participant or its database may be overloaded"
		}
		for _, n := range slots {
			adopted[n] = adopted[n] || status.Adopted[n] >= owners[n].Epoch
		}
	}
	out := map[int]string{}
	for _, n := range slots {
		if !adopted[n] || failed[n] != "" {
			out[n] = cmp.Or(failed[n], running[n], unknown)
		}
	}
	return out
}

// adoptionAt asks one coordinator for its adoptions. An older version reports only the failed ones.
func (s Accounts) adoptionAt(ctx context.Context, base string, owners *slot.Map) (status engine.AdoptionStatus, err error) {
	status, err = s.readAdoptions(ctx, base)
	if !adminclient.HasStatus(err, http.StatusNotFound) {
		return status, err
	}
	var old adminclient.RegionStatus
	if err := s.Regions.CallAt(ctx, base, http.MethodGet, "/v1/region/status", &old); err != nil {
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

func causeList(causes map[int]string) string {
	slots := map[string][]int{}
	for _, n := range slices.Sorted(maps.Keys(causes)) {
		slots[causes[n]] = append(slots[causes[n]], n)
	}
	return text.First(slices.Sorted(maps.Keys(slots)), func(cause string) string {
		return fmt.Sprintf("slots %s: %s", text.Shorten(SlotList(slots[cause]), 60), text.Escape(text.Shorten(cause, 600)))
	})
}

// pinnedChecks has a check for each participant whose accounts in a region's slots are pinned to a failed region.
func (s Accounts) pinnedChecks(ctx context.Context, region string, owners *slot.Map, slots []int) (checks []Check, err error) {
	recovering := slices.DeleteFunc(slices.Clone(slots), func(n int) bool { return owners[n].Lost == 0 })
	ctx, cancel := s.within(ctx)
	defer cancel()
	dep, err := s.Arbiter.Deployment(ctx)
	if err != nil {
		return nil, err
	}
	all, err := s.Participants(ctx)
	for _, p := range all {
		if stay := pinnedElsewhere(&p, &dep, owners, recovering, region); stay != "" {
			// Declaring the placement accepts this outage.
			checks = append(checks, Check{Name: "participant " + p.Name, OK: p.Placement == registry.Pinned,
				Text: fmt.Sprintf("placement %s: %s and are unavailable until that region has recovered", Placement(&p), stay)})
		}
	}
	return checks, err
}

// checkEndpoints names the participants whose endpoint in a region does not answer. Adoption does not contact shared or pinned ones.
func (s Accounts) checkEndpoints(ctx context.Context, region string) error {
	all, err := s.databases(ctx)
	for _, p := range all {
		switch _, failed := place.Probe(ctx, s.participants(s.Timeout), p.Endpoints[region]); {
		case errors.Is(failed, fs.ErrPermission):
			err = errors.Join(err, fmt.Errorf("participant %s in %s could not be checked: it refuses the branch-cert in use", p.Name, region))
		case failed != nil:
			err = errors.Join(err, fmt.Errorf("participant %s does not answer in %s: %s; all of its accounts there are unusable", p.Name, region, text.Escape(failed.Error())))
		}
	}
	return err
}

// listAccounts collects the accounts that a region's movable participants list at a path. A participant may lack the route.
func (s Accounts) listAccounts(ctx context.Context, region, path string, timeout time.Duration) ([]place.AccountProblem, error) {
	found, err := s.readAccountLists(ctx, region, path, timeout)
	return found.Accounts, err
}

// accountLists is a participant's answer. Only that to protocol.Blocks has Waiting.
type accountLists struct{ Accounts, Waiting []place.AccountProblem }

func (s Accounts) readAccountLists(ctx context.Context, region, path string, timeout time.Duration) (found accountLists, err error) {
	all, err := s.databases(ctx)
	for _, p := range all {
		if !p.Movable() || !strings.HasPrefix(p.Endpoints[region], "http") {
			continue
		}
		var answer accountLists
		if failed := s.getFromParticipant(ctx, p.Endpoints[region], path, timeout, &answer); failed != nil && !adminclient.HasStatus(failed, http.StatusNotFound) {
			err = errors.Join(err, fmt.Errorf("the accounts of participant %s in %s could not be checked: %s", p.Name, region, text.Escape(failed.Error())))
		}
		for _, list := range [][]place.AccountProblem{answer.Accounts, answer.Waiting} {
			for i := range list {
				list[i].Region, list[i].Participant = region, p.Name
			}
		}
		found = accountLists{append(found.Accounts, answer.Accounts...), append(found.Waiting, answer.Waiting...)}
	}
	return found, err
}

// addBlocked completes the reachable regions with their blocked accounts and waiting rows.
func (s Accounts) addBlocked(ctx context.Context, regions []Region) {
	var wg sync.WaitGroup
	for i := range regions {
		if r := &regions[i]; r.Status != nil {
			wg.Go(func() {
				found, err := s.readAccountLists(ctx, r.Region, protocol.Blocks, adminclient.Silence)
				if r.Blocked, r.Waiting = found.Accounts, found.Waiting; err != nil {
					r.BlockedError = err.Error()
				}
			})
		}
	}
	wg.Wait()
}

func inSlots(problems []place.AccountProblem, slots []int) []place.AccountProblem {
	return slices.DeleteFunc(problems, func(p place.AccountProblem) bool { return !slices.Contains(slots, p.Slot) })
}

// AccountList returns the number of accounts, and then one line for each of the first 50.
func AccountList(problems []place.AccountProblem) string {
	const most = 50
	out := strconv.Itoa(len(problems))
	for _, p := range problems[:min(len(problems), most)] {
		out += fmt.Sprintf("\n  %s (participant %s, slot %d): %s", text.Escape(cmp.Or(p.Account, "all accounts")), p.Participant, p.Slot, text.Escape(text.Shorten(p.Cause, 600)))
	}
	if len(problems) > most {
		out += fmt.Sprintf("\n  and %d more", len(problems)-most)
	}
	return out
}

// IncompleteIn returns the accounts that any coordinator fails to replicate to a region.
func IncompleteIn(region string, regions ...Region) (problems []place.AccountProblem) {
	for _, r := range regions {
		if r.Status != nil {
			problems = append(problems, r.Status.Incomplete...)
		}
	}
	return slices.DeleteFunc(problems, func(p place.AccountProblem) bool { return p.Region != region })
}
