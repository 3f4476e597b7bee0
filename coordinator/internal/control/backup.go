package control

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// BackupScope returns a region's index and the participants that keep their own data there.
func (s Membership) BackupScope(ctx context.Context, region string) (index int, participants []registry.Participant, err error) {
	dep, _, err := s.membership(ctx)
	if err != nil {
		return 0, nil, err
	}
	if err := knownRegions(dep, region); err != nil {
		return 0, nil, err
	}
	all, err := s.databases(ctx)
	for _, p := range all {
		if p.Endpoints[region] != "" && p.EffectivePlacement() != registry.Shared {
			participants = append(participants, p)
		}
	}
	return dep.Index(region), participants, err
}

// Positions holds the number of the last event that a journal has, by origin index and slot.
type Positions map[int]map[int]uint64

// CheckRestore fails unless a region can be rebuilt from stores at the given positions, without serving from them.
// It returns the region's index, or 0 if the region has not been added yet.
func (s Membership) CheckRestore(ctx context.Context, region, deployment string, from Positions) (int, error) {
	dep, owners, err := s.membership(ctx)
	if err != nil {
		return 0, err
	}
	if err := notRemoved(dep, region); err != nil {
		return 0, err
	}
	ictx, cancel := s.within(ctx)
	defer cancel()
	id, err := s.Arbiter.Identity(ictx)
	if err != nil {
		return 0, err
	}
	if id.ID != deployment {
		return 0, fail(Conflict, Action{}, "the backup belongs to deployment %q, but the regions file leads to %q", deployment, id.ID)
	}
	if n := ownedBy(owners, region); n > 0 {
		return 0, fail(Conflict, Action{Kind: ShowStatus}, "region %s still owns %d slots and would serve them from old data; fail over to another region first, or use --no-survivors if none is left", region, n)
	}
	index := dep.Index(region)
	last, err := s.lastSeals(ctx, index)
	if err != nil {
		return 0, err
	}
	for _, n := range slices.Sorted(maps.Keys(last)) {
		// A region gets its own events back only up to a forced seal.
		if seal := last[n]; !seal.Forced && seal.Seq > from[index][n] {
			return 0, fail(Conflict, Action{}, "region %s handed over slot %d after the backup and cannot get its own events back; restore a new backup of another region with --seed", region, n)
		}
	}
	return index, s.CheckHistory(ctx, region, from)
}

// lastSeals returns the seal of a region's latest epoch in each slot that it has left.
func (s Membership) lastSeals(ctx context.Context, index int) (map[int]*slot.Seal, error) {
	ctx, cancel := s.within(ctx)
	defer cancel()
	seals, err := s.Arbiter.AllSeals(ctx)
	last := map[int]*slot.Seal{}
	for n, list := range seals {
		for _, seal := range list {
			if seal.Epoch.Region() == index {
				last[n] = &seal
			}
		}
	}
	return last, err
}

// CheckNoSurvivors fails if a coordinator of any region answers. It does not need the arbiter.
func (s Membership) CheckNoSurvivors(ctx context.Context) error {
	ctx, cancel := s.within(ctx)
	defer cancel()
	for _, name := range s.File.Names() {
		if r := s.region(ctx, name); r.Status != nil || r.Rejects {
			return fail(RegionAlive, Action{Kind: ShowStatus}, "region %s answers and may have newer data; fail over to it, and restore without --no-survivors", name)
		}
	}
	return nil
}

// CheckHistory fails unless the other regions still have the events that follow the given positions.
func (s Membership) CheckHistory(ctx context.Context, region string, from Positions) error {
	dep, _, err := s.membership(ctx)
	if err != nil {
		return err
	}
	var sources []string
	for _, name := range otherMembers(dep, region) {
		if s.region(ctx, name).Status != nil {
			sources = append(sources, name)
		}
	}
	if len(sources) == 0 {
		return fail(Unavailable, Action{Kind: ShowStatus}, "no other region answers, so %s cannot catch up", region)
	}
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(8)
	for _, origin := range dep.Regions {
		for n := range slot.Count {
			g.Go(func() error { return s.checkChain(gctx, dep, sources, origin, n, from[dep.Index(origin)][n]) })
		}
	}
	return g.Wait()
}

func (s Membership) checkChain(ctx context.Context, dep *arbiter.Deployment, sources []string, origin string, n int, after uint64) error {
	path := fmt.Sprintf("/v1/region/events?origin=%d&slot=%d&after=%d&limit=1", dep.Index(origin), n, after)
	for _, source := range sources {
		events, err := s.Regions.Get(ctx, source, path)
		switch {
		case adminclient.HasStatus(err, http.StatusGone):
			continue
		case err != nil:
			return fmt.Errorf("read the history in region %s: %w", source, err)
		case len(events) > 0 && dep.WasRemoved(origin):
			return fail(Conflict, Action{}, "event %d of slot %d came from the removed region %s and is no longer replicated", after+1, n, origin)
		}
		return nil
	}
	return fail(Conflict, Action{}, "event %d of slot %d from %s is older than --keep-finished, and no region has it any more", after+1, n, origin)
}
