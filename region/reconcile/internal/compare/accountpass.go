package compare

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
)

// This file is a watch's comparison of replicated accounts. Each step compares the accounts that changed, and a few pages of a
// pass over all accounts. Only the pass finds an idle row that was altered by SQL. Times here decide only when an account is
// compared: the pass reaches every account, whatever the clocks say.

const (
	// PassPeriod is the time in which a pass should finish, unless the journals keep payloads for less than twice as long.
	PassPeriod = 12 * time.Hour
	// pagesPerStep is a step's least number of pages of the pass, and its greatest number of pages of changes.
	pagesPerStep = 10
	// entriesPerStep ends a step early, so that busy accounts are not all read at once. A pass that is late ignores it.
	entriesPerStep = 100_000
	// changeOverlap covers the changes that were not committed yet when the previous step ran.
	changeOverlap = 10 * time.Second
	// restPerHistoryRow spaces the passes by what their last step reads. A participant with few accounts would otherwise
	// read its whole history in every step. A million rows give 50 minutes.
	restPerHistoryRow = 3 * time.Millisecond
)

// AccountPass is the stored progress of the passes over one participant's accounts. Times are in Unix milliseconds.
type AccountPass struct {
	listing
	// Began is the start of the latest pass, and Stepped that of its latest step.
	Began   int64 `json:"began"`
	Stepped int64 `json:"stepped"`
	// Covered is the start of the last complete pass, or 0. TookMillis is the time from its first step to its last.
	Covered      int64 `json:"covered,omitempty"`
	TookMillis   int64 `json:"took_ms,omitempty"`
	PeriodMillis int64 `json:"period_ms"`
	// SteadyFrom is when the steps began to list whole pages of accounts, and SteadyListed how many were listed by then.
	// A step that spends its time on the entries of a few busy accounts says nothing about the pace of the rest.
	SteadyFrom   int64 `json:"steady_from,omitempty"`
	SteadyListed int   `json:"steady_listed,omitempty"`
	// Repairable means that this pass has found drift that could also violate an invariant until it is repaired.
	Repairable bool `json:"repairable,omitempty"`
	// NextMillis is the earliest start of the next pass.
	NextMillis int64 `json:"next_ms,omitempty"`
}

// restAfter follows the last step of a pass. The next pass must still finish within the period.
func (p *AccountPass) restAfter(historyRows int64) {
	p.NextMillis = p.Stepped + min(historyRows*restPerHistoryRow.Milliseconds(), p.PeriodMillis/4)
}

// Rests reports whether the next pass has yet to start. It ignores a time that a wrong clock has stored.
func Rests(p *AccountPass, now time.Time) bool {
	left := p.NextMillis - now.UnixMilli()
	return !p.Running() && left > 0 && left <= p.PeriodMillis/4
}

// Running reports whether the latest pass has pages left.
func (p *AccountPass) Running() bool { return len(p.Cursors) > 0 }

// Expected estimates how long a pass takes. Early in a pass, the previous one is the better guide.
func (p *AccountPass) Expected(now time.Time) time.Duration {
	if !p.Running() {
		return time.Duration(p.TookMillis) * time.Millisecond
	}
	elapsed := now.UnixMilli() - p.Began
	steadyMillis, steadyListed := now.UnixMilli()-cmp.Or(p.SteadyFrom, p.Began), p.Listed-p.SteadyListed
	if isAtBusyAccounts := p.Listed > 0 && steadyListed == 0; isAtBusyAccounts || steadyMillis <= p.PeriodMillis/20 {
		return time.Duration(max(p.TookMillis, elapsed)) * time.Millisecond
	}
	return time.Duration(elapsed+steadyMillis*int64(p.Total-p.Listed)/int64(max(steadyListed, 1))) * time.Millisecond
}

// notePace follows a step that began with some accounts listed.
func (p *AccountPass) notePace(listedBefore int) {
	switch {
	case p.Listed-listedBefore < messages.AccountsPerPage:
		p.SteadyListed = p.Listed
	case p.SteadyListed == listedBefore:
		p.SteadyFrom = p.Stepped
	}
}

// pages returns how many pages a step needs to finish in half of the period. The other half is left for pauses and the budget.
func (p *AccountPass) pages(interval time.Duration) int {
	steps := max(p.PeriodMillis/2/interval.Milliseconds(), 1)
	return max(pagesPerStep, p.Total/messages.AccountsPerPage/int(steps)+1)
}

// BooksStep is one scheduled check of a participant's whole books.
type BooksStep struct {
	Pass        AccountPass
	Begun       time.Time
	Interval    time.Duration
	WithChanges bool
}

// BooksResult is the outcome of a step.
type BooksResult struct {
	// One region's check compares the replicated accounts of several regions, and the checks of the others follow it.
	Regions int
	Follows bool
	// Pass is the progress of the participant's pass, if this check has made any.
	Pass      *AccountPass
	Differing map[ReplicaOf]*Difference
}

// CheckBooks checks a whole ledger, or the next pages of replicated accounts.
func (r *Scanner) CheckBooks(ctx context.Context, rep *Report, at messages.Place, step BooksStep) BooksResult {
	rep.now, rep.LeftOut, rep.Whole = step.Begun.UnixMilli(), r.LeftOut(), true
	result := BooksResult{Regions: 1}
	if endpoint := r.Participants(at.Region)[at.Participant]; r.answers(ctx, rep, at.Region, at.Participant, endpoint) {
		if err := r.check(ctx, rep, at.Region, at.Participant, endpoint); err != nil {
			rep.Skip("books of %s in %s: %v", at.Participant, at.Region, err)
		} else if r.looked.sources[at] != nil {
			r.stepAccounts(ctx, rep, at, step, &result)
		} else {
			r.compareState(ctx, rep, at.Participant, []string{at.Region}, rep.horizon-watchedWindow.Milliseconds())
		}
	}
	rep.Distinct()
	return result
}

// stepAccounts runs one step for all regions of a participant, unless the check of an earlier region does so.
func (r *Scanner) stepAccounts(ctx context.Context, rep *Report, at messages.Place, step BooksStep, result *BooksResult) {
	pass := step.Pass
	own := slices.Index(r.Regions, at.Region)
	for i, region := range r.Regions {
		if i != own && r.openSource(ctx, rep, messages.Place{Region: region, Participant: at.Participant}) && i < own {
			result.Follows = true
			return
		}
	}
	s := r.newAccountScan(rep, at.Participant)
	s.skipsChanges = !step.WithChanges
	result.Regions = len(s.sources)
	rests := Rests(&pass, step.Begun)
	pass = s.step(ctx, pass, step.Begun, step.Interval)
	result.Differing = s.differing
	if s.incomplete && s.rejected { // Start over, because the cursor may be the cause.
		result.Pass = &AccountPass{PeriodMillis: pass.PeriodMillis}
	} else if !s.incomplete {
		result.Pass = &pass
	}
	var regions []string
	for _, source := range s.sources {
		regions = append(regions, source.region)
	}
	r.compareState(ctx, rep, at.Participant, regions, rep.horizon-watchedWindow.Milliseconds())
	if !rests && !pass.Running() {
		pass.restAfter(rep.historyRows)
	}
}

// step returns the advanced pass. It is valid only if the scan is complete.
func (s *accountScan) step(ctx context.Context, pass AccountPass, now time.Time, interval time.Duration) AccountPass {
	defer s.finish()
	changedSince := pass.Stepped - changeOverlap.Milliseconds()
	if pass.Stepped == 0 {
		changedSince = now.Add(-interval - changeOverlap).UnixMilli()
	}
	pass.Stepped = now.UnixMilli()
	rests := Rests(&pass, now)
	first := !pass.Running() && !rests
	if first {
		pass.listing = s.start()
		pass.Began = pass.Stepped
		pass.Repairable = false
		pass.SteadyFrom, pass.SteadyListed = 0, 0
	}
	s.covered = map[string]bool{}
	late := pass.Stepped-pass.Began > pass.PeriodMillis/4
	listedBefore := pass.Listed
	for pass.Running() && pass.Listed-listedBefore < pass.pages(interval)*messages.AccountsPerPage {
		pass.listing = s.advance(ctx, pass.listing, 0)
		if s.entries >= entriesPerStep && !late {
			break
		}
	}
	pass.notePace(listedBefore)
	if !pass.Running() && !rests {
		pass.Covered = pass.Began
		pass.TookMillis = pass.Stepped - pass.Began
		if first {
			return pass // This one step has compared everything.
		}
	}

	var changes listing
	if !s.skipsChanges {
		changes = s.start()
	}
	for n := 0; n < pagesPerStep && len(changes.Cursors) > 0; n++ {
		changes = s.advance(ctx, changes, changedSince)
	}
	if len(changes.Cursors) > 0 {
		s.rep.NotePartial("participant %s: some changed accounts are left to the pass over all accounts", s.name)
	}
	pass.Repairable = pass.Repairable || s.rep.repairable(s.name)
	covers := &scope{accounts: s.covered, repairable: pass.Repairable}
	if pass.Running() || rests {
		covers.changedSince = changedSince
	}
	s.looked.scopes[s.name] = covers
	return pass
}
