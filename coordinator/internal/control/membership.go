package control

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/definitions"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// AddRegionRequest adds a region that owns no slots yet.
type AddRegionRequest struct {
	Region string `json:"region"`
	// Endpoints maps each participant to its base URL in the region.
	Endpoints map[string]string `json:"endpoint,omitempty"`
	// Seeded means that the region's stores were restored from another region's backup, so it needs only recent history.
	Seeded bool `json:"seeded,omitempty"`
	// Wait limits how long a step may make no progress.
	Wait   time.Duration `json:"-"`
	DryRun bool          `json:"dry_run,omitempty"`
}

// AddRegion adds a region and waits until it has every account. It is safe to repeat.
func (s Membership) AddRegion(ctx context.Context, a Actor, req AddRegionRequest, progress func(string)) error {
	if err := authorize(a); err != nil {
		return err
	}
	if err := s.inFile("", req.Region); err != nil {
		return err
	}
	dep, owners, err := s.membership(ctx)
	if err != nil {
		return err
	}
	if err := notRemoved(dep, req.Region); err != nil {
		return err
	}
	if err := s.requireIdle(ctx, owners); err != nil {
		return err
	}
	if n := ownedBy(owners, req.Region); n > 0 {
		return fail(Conflict, Action{Kind: ShowStatus}, "region %s is already in the deployment and owns %d slots; nothing was changed", req.Region, n)
	}
	regions := dep.Regions
	if dep.Index(req.Region) == 0 {
		if !req.Seeded {
			if err := s.CheckHistory(ctx, req.Region, nil); err != nil {
				return fmt.Errorf("%w; to start from a recent backup of another region, run lockstep backup restore --seed, then repeat this command with --seeded", err)
			}
		}
		regions = append(slices.Clone(regions), req.Region)
	}
	changed, err := s.planEndpoints(ctx, req, regions)
	if err != nil || req.DryRun {
		return err
	}
	err = s.audited(ctx, a, "region add", fmt.Sprintf("%s: endpoints %v", req.Region, req.Endpoints), func() error {
		ctx, cancel := context.WithTimeout(ctx, max(req.Wait, s.Timeout))
		defer cancel()
		// The endpoints come first. A coordinator skips the effects of a participant that has no endpoint in its region.
		for _, p := range registry.Databases(changed) {
			if err := s.makeReplica(ctx, &p, req.Region, owners); err != nil {
				return err
			}
		}
		for _, p := range changed {
			if err := s.registry.markFormat(ctx, &p); err != nil {
				return err
			}
			if err := registry.Set(ctx, s.Arbiter, p); err != nil {
				return err
			}
		}
		return s.Arbiter.Init(ctx, regions, time.Now(), func(n int) string { return owners[n].Region })
	})
	if err != nil {
		return err
	}
	progress("region " + req.Region + " is registered; start its coordinators now")
	return s.CatchUp(ctx, a, req.Region, req.Wait, progress)
}

// planEndpoints probes the new endpoints and returns the registrations to write.
func (s Membership) planEndpoints(ctx context.Context, req AddRegionRequest, regions []string) (changed []registry.Participant, err error) {
	all, err := s.Participants(ctx)
	if err != nil {
		return nil, err
	}
	for name := range req.Endpoints {
		if !slices.ContainsFunc(all, func(p registry.Participant) bool { return p.Name == name }) {
			return nil, invalid("endpoint", "no participant %q is registered; nothing was changed", name)
		}
	}
	ctx, cancel := s.within(ctx)
	defer cancel()
	for _, p := range all {
		endpoint := req.Endpoints[p.Name]
		if endpoint == "" && p.Endpoints[req.Region] == "" && p.EffectivePlacement() != registry.Pinned {
			return nil, invalid("endpoint", "participant %s needs an endpoint in %s: give %s=URL; nothing was changed", p.Name, req.Region, p.Name)
		}
		if endpoint == "" || endpoint == p.Endpoints[req.Region] {
			continue
		}
		placement, endpoints := p.EffectivePlacement(), maps.Clone(p.Endpoints)
		if placement == registry.Replicated && slices.Contains(slices.Collect(maps.Values(endpoints)), endpoint) {
			return nil, invalid("endpoint", "%s already serves %s in another region; a replica needs its own database; nothing was changed", endpoint, p.Name)
		}
		endpoints[req.Region] = endpoint
		p = p.At(endpoints)
		if err := p.Check(regions); err != nil {
			return nil, &Error{Code: Invalid, Err: err}
		}
		if p.EffectivePlacement() != placement {
			return nil, fail(Conflict, Action{Kind: SetPlacement, Participant: p.Name}, "the new endpoint would change %s from %s to %s; declare its placement first", p.Name, placement, p.EffectivePlacement())
		}
		can, err := s.probe(ctx, &p)
		if err != nil {
			return nil, fail(Unavailable, Action{Kind: CheckParticipant, Endpoint: endpoint}, "participant %s: %w; nothing was changed", p.Name, err)
		}
		if err := planFormat(&p, can.Format, false, false); err != nil {
			return nil, err
		}
		if p.Can != nil && outdated(&p, can) != "" {
			return nil, fail(Conflict, Action{Kind: CheckParticipant, Endpoint: endpoint}, "participant %s is registered as %s, but with the new endpoint it is %s: %s; nothing was changed", p.Name, Capabilities(p.Can), Capabilities(&can), outdated(&p, can))
		}
		changed = append(changed, p)
	}
	return changed, nil
}

// makeReplica tells a participant's new endpoint that it is the home of no slot, and checks that it agrees.
func (s Membership) makeReplica(ctx context.Context, p *registry.Participant, region string, owners *slot.Map) error {
	if !p.Movable() {
		return nil
	}
	type home struct {
		Slot  int        `json:"slot"`
		Epoch slot.Epoch `json:"epoch"`
		Here  bool       `json:"here"`
	}
	homes := make([]home, slot.Count)
	for n, owner := range owners {
		homes[n] = home{Slot: n, Epoch: owner.Epoch}
	}
	body, err := json.Marshal(homes)
	if err != nil {
		return err
	}
	if _, err := s.callParticipant(ctx, http.MethodPost, p.Endpoints[region], protocol.Homes, body); err != nil {
		return fmt.Errorf("participant %s in %s: %w", p.Name, region, err)
	}
	if err := s.getFromParticipant(ctx, p.Endpoints[region], protocol.State, s.Timeout, &homes); err != nil {
		return fmt.Errorf("participant %s in %s: %w", p.Name, region, err)
	}
	if slices.ContainsFunc(homes, func(h home) bool { return h.Here }) {
		return fail(Conflict, Action{}, "the database of %s in %s is the home of another region's accounts; use an empty database, or one from lockstep backup restore --seed", p.Name, region)
	}
	return nil
}

// RemoveRegionRequest permanently removes a region that owns no slots.
type RemoveRegionRequest struct {
	Region string `json:"region"`
	// ConfirmRegion repeats Region.
	ConfirmRegion string `json:"confirm_region"`
	// Wait limits how long a step may make no progress.
	Wait   time.Duration `json:"-"`
	DryRun bool          `json:"dry_run,omitempty"`
}

// RemoveRegion removes a region once the others no longer need anything from it. It is safe to repeat.
func (s Membership) RemoveRegion(ctx context.Context, a Actor, req RemoveRegionRequest, progress func(string)) error {
	if err := authorize(a); err != nil {
		return err
	}
	dep, owners, err := s.membership(ctx)
	if err != nil {
		return err
	}
	if err := knownRegions(dep, req.Region); err != nil {
		return err
	}
	others := otherMembers(dep, req.Region)
	if !dep.WasRemoved(req.Region) {
		if err := s.checkRemovable(ctx, req, dep, owners, progress); err != nil {
			return err
		}
	}
	if req.DryRun {
		return nil
	}
	if req.ConfirmRegion != req.Region {
		return fail(ConsentRequired, Action{}, "repeat the region's name to remove it permanently; nothing was changed").in("confirm_region")
	}
	if err := s.audited(ctx, a, "region remove", req.Region, func() error { return s.unregister(ctx, req.Region, progress) }); err != nil {
		return err
	}
	return s.await(ctx, req.Wait, progress, func(ctx context.Context) (string, error) { return s.awaitPeer(ctx, others, req.Region, false), nil })
}

func (s Membership) checkRemovable(ctx context.Context, req RemoveRegionRequest, dep *arbiter.Deployment, owners *slot.Map, progress func(string)) error {
	others := otherMembers(dep, req.Region)
	if len(others) == 0 {
		return invalid("", "%s is the only region", req.Region)
	}
	if n := ownedBy(owners, req.Region); n > 0 {
		return fail(Conflict, Action{Kind: HandOver, From: req.Region, To: others[0]}, "region %s still owns %d slots; nothing was changed", req.Region, n)
	}
	if slices.ContainsFunc(owners[:], func(o slot.Owner) bool { return o.LostBy(dep.Index(req.Region)) != 0 }) {
		return fail(RecoveryIncomplete, Action{Kind: ShowStatus}, "recovery from the failover of %s is incomplete; let the region return, or run lockstep region abandon; nothing was changed", req.Region)
	}
	if err := s.requireIdle(ctx, owners); err != nil {
		return err
	}
	all, err := s.Participants(ctx)
	if err != nil {
		return err
	}
	for _, p := range all {
		if len(p.Pins[req.Region]) > 0 || len(p.Endpoints) == 1 && p.Endpoints[req.Region] != "" {
			return fail(Conflict, Action{Kind: ListParticipants}, "participant %s has accounts that exist only in %s; move them first; nothing was changed", p.Name, req.Region)
		}
	}
	last, err := s.lastSeals(ctx, dep.Index(req.Region))
	if err != nil {
		return err
	}
	return s.await(ctx, req.Wait, progress, func(ctx context.Context) (string, error) {
		for _, name := range others {
			r := s.region(ctx, name)
			if r.State != "up" {
				return fmt.Sprintf("waiting for every coordinator of %s: %s", name, r.Error), nil
			}
			if n := len(r.Status.Unadopted); n > 0 {
				return fmt.Sprintf("waiting for %s to adopt the accounts of %d slots", name, n), nil
			}
			reached := s.Regions.Reached(ctx, name, last)
			for _, n := range slices.Sorted(maps.Keys(last)) {
				if !reached[n] {
					return fmt.Sprintf("waiting for %s to receive the events of %s in slot %d", name, req.Region, n), nil
				}
			}
		}
		return "", nil
	})
}

// unregister saves the accounts that were opened in a region, marks it as removed, and deletes its endpoints.
func (s Membership) unregister(ctx context.Context, region string, progress func(string)) error {
	all, err := s.Participants(ctx)
	if err != nil {
		return err
	}
	all = slices.DeleteFunc(all, func(p registry.Participant) bool { return p.Endpoints[region] == "" })
	for _, p := range all {
		for _, to := range slices.Sorted(maps.Keys(p.Endpoints)) {
			if to == region {
				continue
			}
			if _, err := s.copyDefinitions(ctx, &p, region, to); errors.Is(err, definitions.ErrSource) {
				progress(fmt.Sprintf("warning: accounts of %s that were opened in %s and not yet replicated to %s are lost: %v", p.Name, region, to, err))
				break
			} else if err != nil {
				return err
			}
		}
	}
	ctx, cancel := s.within(ctx)
	defer cancel()
	if err := s.Arbiter.RemoveRegion(ctx, region); err != nil {
		return err
	}
	for _, p := range all {
		endpoints := maps.Clone(p.Endpoints)
		delete(endpoints, region)
		if p.EffectivePlacement() == registry.Pinned {
			p.Placement = registry.Pinned // Otherwise a single remaining endpoint would count as shared.
		}
		if err := registry.Set(ctx, s.Arbiter, p.At(endpoints)); err != nil {
			return fail(Incomplete, Action{Kind: Repeat}, "region %s was removed, but participant %s still lists it; repeat the command: %w", region, p.Name, err)
		}
	}
	return nil
}

// awaitPeer names a coordinator that does not yet replicate from peer or, if want is false, still does. It returns "" if there is none.
func (s Membership) awaitPeer(ctx context.Context, regions []string, peer string, want bool) string {
	for _, name := range regions {
		statuses := s.Regions.Statuses(ctx, name)
		if len(statuses) == 0 {
			return "the regions file has no admin address of region " + name
		}
		for _, st := range statuses {
			switch {
			case st.Err != nil:
				return fmt.Sprintf("waiting for a coordinator of %s: %v", name, st.Err)
			case want && originOf(&st.Status, peer) == nil:
				return fmt.Sprintf("waiting for coordinator %s to find %s in its regions file; older releases need a restart", st.Status.Member, peer)
			case !want && originOf(&st.Status, peer) != nil:
				return fmt.Sprintf("waiting for coordinator %s to stop replicating from %s; older releases need an upgrade", st.Status.Member, peer)
			}
		}
	}
	return ""
}

func (s Membership) requireIdle(ctx context.Context, owners *slot.Map) error {
	ctx, cancel := s.within(ctx)
	defer cancel()
	operation, err := s.inProgress(ctx, owners)
	if err != nil || operation == "" {
		return err
	}
	return fail(Busy, awaitOperation, "%s; nothing was changed", operation)
}

func notRemoved(dep *arbiter.Deployment, region string) error {
	if dep.WasRemoved(region) {
		return invalid("", "region %s: %w; the deployment has %s", region, arbiter.ErrRemoved, strings.Join(dep.Members(), ", "))
	}
	return nil
}

func otherMembers(dep *arbiter.Deployment, region string) []string {
	return slices.DeleteFunc(dep.Members(), func(name string) bool { return name == region })
}

func ownedBy(owners *slot.Map, region string) (count int) {
	for n := range owners {
		if owners[n].Region == region {
			count++
		}
	}
	return count
}
