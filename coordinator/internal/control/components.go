package control

import (
	"cmp"
	"context"
	"maps"
	"net/http"
	"slices"
	"sync"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/coordinator/internal/health"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// addComponents asks each reachable region for its probes. An arbiter member is up if any region reaches it.
func (s Monitor) addComponents(ctx context.Context, out *Status, arbiterErr error) {
	probed := make([][]health.Component, len(out.Regions))
	var all sync.WaitGroup
	for i := range out.Regions {
		r := &out.Regions[i]
		if r.Error != "" && arbiterErr == nil {
			all.Go(func() { r.distress = s.distress(ctx, r.Region) })
		}
		if r.Status == nil {
			for k := range r.Components {
				r.Components[k].Impact = health.Impacts[health.Region]
			}
			if arbiterErr == nil {
				all.Go(func() { r.remnants = s.remnants(ctx, r.Region) })
			}
			continue
		}
		r.Components = append(r.Components, health.Dependencies(r.Region, r.Status.FailedComponents(r.Region))...)
		all.Go(func() {
			err := s.Regions.Call(ctx, r.Region, http.MethodGet, health.Path, &probed[i])
			if err != nil && !adminclient.HasStatus(err, http.StatusNotFound) { // Older releases lack the route.
				unknown := health.Observed(health.Participant, r.Region, "monitoring", err)
				unknown.Effect = "The state of this region's participants is unknown."
				unknown.Critical = false
				probed[i] = []health.Component{unknown}
			}
		})
	}
	all.Wait()
	members := map[string]health.Component{}
	for i, components := range probed {
		for _, c := range components {
			if c.Kind != health.ArbiterMember {
				out.Regions[i].Components = append(out.Regions[i].Components, c)
			} else if !members[c.Name].Up {
				members[c.Name] = c
			}
		}
	}
	out.Arbiter = []health.Component{health.Observed(health.Arbiter, "", "", arbiterErr)}
	for _, name := range slices.Sorted(maps.Keys(members)) {
		out.Arbiter = append(out.Arbiter, members[name])
	}
}

// addIssues adds the issues of the arbiter, the participants, stuck transactions and unfinished failovers.
func (status *Status) addIssues(l *issueList) {
	status.addArbiterIssues(l)
	for _, r := range status.Regions {
		if r.Status != nil {
			l.addStuck(&r)
		}
		for _, c := range r.busiestFirst() {
			isOutdatedHome := c.Store == string(storecheck.Behind) && r.owned() > 0
			switch needsDecision := c.Store == string(storecheck.NewServer) || c.Confined != "" || isOutdatedHome; {
			case c.Up || c.Kind != health.Participant:
			case needsDecision:
				l.addServer(rankDecision, &r, c, participantAction(c))
			default:
				l.addServer(rankAccounts, &r, c, participantAction(c))
			}
		}
		switch {
		case r.Status == nil || r.Away+r.Lost == 0:
		case r.survival.isUnattended():
			l.addRejoining(&r)
		default:
			l.addReturned(&r)
		}
		for _, risk := range r.AtRisk {
			l.addAtRisk(r.Region, risk)
		}
	}
}

// busiestFirst lets the participant that clients use most lead those that fail with it.
func (r *Region) busiestFirst() []health.Component {
	load := map[string]int{}
	if r.Status != nil {
		for _, path := range r.Status.Paths {
			load[path.Participant] += path.Succeeded + path.Failed
		}
	}
	return slices.SortedStableFunc(slices.Values(r.Components), func(a, b health.Component) int { return load[b.Name] - load[a.Name] })
}

// addReturned reports a region that runs again after a failover. Only the operator knows whether its original disks still exist.
func (l *issueList) addReturned(r *Region) {
	rank, action := rankRecovery, Action{Kind: RecoverRegion, Region: r.Region}
	impact := health.Impact{Runbook: "runbooks/region-returned.md"}
	state := "has returned"
	if r.hasFailingServer() { // Its coordinator may never have stopped.
		state = "answers but is failing"
	}
	if r.Lost > 0 { // Recovery ends the at-risk policy, so it comes first.
		rank, action.Note = rankOperation, disksLostNote(r.Region)
		if r.Status.StoreEmpty {
			impact.Effect = "It lacks its transaction records for those slots, as after a restore from a backup or a start on empty disks. " +
				"Lockstep cannot tell whether its original disks still exist. If they do, start it on them. " +
				"Otherwise recover it with --disks-lost, which permanently gives up its unreplicated transactions."
			impact.Runbook += "#when-to-use---disks-lost"
		}
	}
	l.addImpact(rank, impact, action, "region %s %s, and %d of its slots are still failed over", r.Region, state, cmp.Or(r.Away, r.Lost)).about(partRecovery, r.Region)
}

// hasFailingServer considers the stores and participants that payments need.
func (r *Region) hasFailingServer() bool { return slices.ContainsFunc(r.Components, isFailingServer) }

func isFailingServer(c health.Component) bool {
	return !c.Up && c.Critical && c.Reason != health.Starting && slices.Contains([]health.Kind{health.Etcd, health.Journal, health.Participant}, c.Kind)
}

func disksLostNote(region string) string {
	return "add --disks-lost --confirm-region " + region + " only if it runs on restored or empty stores and its original disks are gone"
}

// addFailovers completes the regions with their at-risk policies and the slots that have not failed back.
func (s Monitor) addFailovers(ctx context.Context, regions []Region, owners *slot.Map) error {
	if !slices.ContainsFunc(owners[:], slot.Owner.Forced) {
		return nil
	}
	readCtx, cancel := s.within(ctx)
	defer cancel()
	dep, err := s.Arbiter.Deployment(readCtx)
	if err != nil {
		return err
	}
	for i := range regions {
		r := &regions[i]
		if r.AtRisk, err = s.accounts.atRisk(ctx, r.Region, owners, owners.AtRisk()[dep.Index(r.Region)]); err != nil {
			return err
		}
		away, err := s.slotsAway(ctx, r.Region)
		if err != nil {
			return err
		}
		for _, slots := range away {
			r.Away += len(slots)
		}
	}
	return nil
}

// participantsAnswer reports whether the region's participants were probed and are all up.
func (r *Region) participantsAnswer() bool {
	probed := slices.DeleteFunc(slices.Clone(r.Components), func(c health.Component) bool { return c.Kind != health.Participant })
	return len(probed) > 0 && !slices.ContainsFunc(probed, func(c health.Component) bool { return !c.Up })
}
