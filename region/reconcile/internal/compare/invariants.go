package compare

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/remote"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/rowdiff"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file reports violations of the invariants that a participant checks itself (branch.Invariants).

type total struct{ Posted, Pending int64 }

// reading is one region's answer, or the combination of all.
type reading struct {
	Equations  map[string]map[string]total
	Violations map[string]string
	Homes      []int
}

// everywhere is the key of a participant's violated invariants in looked.faulty.
func everywhere(participant string) messages.Place { return messages.Place{Participant: participant} }

var errMoving = errors.New("its accounts are moving between regions")

// invariants checks all regions together, as part of the first region's scan.
func (s *stateScan) invariants(ctx context.Context, scanned []string) {
	regions := slices.Sorted(maps.Keys(s.audits))
	reporting := slices.DeleteFunc(slices.Clone(regions), func(region string) bool { return !s.audits[region].Invariants })
	switch covers := s.looked.scopes[s.name]; {
	case len(reporting) == 0 || !slices.Contains(scanned, regions[0]):
	case len(reporting) < len(s.Table.Named(s.name).Endpoints) && !s.haveEveryHome(regions, reporting):
		s.rep.NotePartial("participant %s: not every region reports its invariants, so they were not checked", s.name)
	case s.rep.repairable(s.name) || covers != nil && covers.repairable:
		s.rep.NotePartial("participant %s: its invariants are checked after its findings are repaired", s.name)
	case s.Owners != nil && slices.ContainsFunc(s.Owners[:], slot.Owner.MayLackCommits):
		s.rep.NotePartial("participant %s: its invariants are checked after post-failover recovery", s.name)
	case covers.incremental(): // It comes last, so that every step of a pass reports the limits above.
	default:
		if err := s.checkInvariants(ctx, regions); err != nil {
			s.rep.Skip("invariants of %s: %v", s.name, err)
		}
		if err := s.compareHistoryTables(ctx, regions); err != nil {
			s.rep.Skip("history tables of %s: %v", s.name, err)
		}
	}
}

// haveEveryHome reports whether the regions that were asked all report, and have everything although --survive region has put another out.
func (s *stateScan) haveEveryHome(asked, reporting []string) bool {
	isElsewhere := func(o slot.Owner) bool { return !o.Strict || !slices.Contains(reporting, o.Region) }
	return len(reporting) == len(asked) && s.Owners != nil && !slices.ContainsFunc(s.Owners[:], isElsewhere) &&
		s.Table.Named(s.name).EffectivePlacement() == registry.Replicated
}

func (s *stateScan) checkInvariants(ctx context.Context, regions []string) error {
	first, err := s.readInvariants(ctx, regions)
	if err != nil {
		return err
	}
	suspected := map[string]bool{}
	for _, f := range violations(first, first) {
		suspected[f.Account] = true
	}
	if len(suspected) > 0 {
		wait := cmp.Or(s.Moving, time.Second)
		s.rep.waited += wait
		if err := remote.Sleep(ctx, wait); err != nil {
			return err
		}
		second, err := s.readInvariants(ctx, regions)
		if err != nil {
			return err
		}
		for _, v := range violations(first, second) {
			f := findings.Finding{Class: findings.Invariant, Region: regions[0], Participant: s.name, Account: v.Account, Text: v.Text, Facts: v.Facts, Differences: v.Differences}
			findings.Identify(&f)
			suspected[f.Account] = true
			s.rep.Findings = append(s.rep.Findings, f)
		}
	}
	s.looked.faulty[everywhere(s.name)] = suspected
	return nil
}

// readInvariants adds up the regions' equations. Of a replicated participant's violations, it keeps those that all regions report.
func (s *stateScan) readInvariants(ctx context.Context, regions []string) (*reading, error) {
	placement := s.Table.Named(s.name).EffectivePlacement()
	if placement == registry.Shared {
		regions = regions[:1]
	}
	all := &reading{Equations: map[string]map[string]total{}, Violations: map[string]string{}}
	for i, region := range regions {
		var one reading
		if _, err := s.ask(ctx, region, "&invariants=true", &one); err != nil {
			return nil, fmt.Errorf("in %s: %w", region, err)
		}
		all.add(&one)
		if i == 0 || placement != registry.Replicated {
			maps.Copy(all.Violations, one.Violations)
		} else {
			maps.DeleteFunc(all.Violations, func(name, text string) bool { return one.Violations[name] != text })
		}
	}
	slices.Sort(all.Homes)
	if placement == registry.Replicated && len(all.Equations) > 0 && (len(all.Homes) != slot.Count || len(slices.Compact(all.Homes)) != slot.Count) {
		return nil, errMoving
	}
	return all, nil
}

func (r *reading) add(other *reading) {
	r.Homes = append(r.Homes, other.Homes...)
	for name, sides := range other.Equations {
		if r.Equations[name] == nil {
			r.Equations[name] = map[string]total{}
		}
		for side, t := range sides {
			sum := r.Equations[name][side]
			r.Equations[name][side] = total{sum.Posted + t.Posted, sum.Pending + t.Pending}
		}
	}
}

// violations compares two readings, the second of which started after the first had ended.
//
// A branch is confirmed only after every try of its transaction has succeeded in its account's home. Any amount that one side had
// posted in the first reading is therefore pending or posted on every side in the second. Neither load nor lag can cause an excess.
func violations(first, second *reading) (found []findings.Finding) {
	for _, name := range slices.Sorted(maps.Keys(first.Equations)) {
		var largest int64
		f := findings.Finding{Account: name}
		for _, high := range slices.Sorted(maps.Keys(first.Equations[name])) {
			for _, low := range slices.Sorted(maps.Keys(second.Equations[name])) {
				limit := second.Equations[name][low]
				if excess := first.Equations[name][high].Posted - limit.Posted - limit.Pending; excess > largest {
					largest = excess
					f.Facts = strconv.FormatInt(excess, 10)
					f.Text = fmt.Sprintf("%s do not add up: the total of %s exceeds that of %s by at least %d", name, high, low, excess)
					findings.SetDifferences(&f, rowdiff.Of("total of "+high, first.Equations[name][high].Posted, fmt.Sprintf("at most %d, as of %s", limit.Posted+limit.Pending, low)))
				}
			}
		}
		if largest > 0 {
			found = append(found, f)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(first.Violations)) {
		if text := first.Violations[name]; text == second.Violations[name] {
			found = append(found, findings.Finding{Account: name, Text: text, Differences: []rowdiff.Difference{rowdiff.Of("invariant", "violated", "kept")}})
		}
	}
	return found
}
