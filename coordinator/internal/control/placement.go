package control

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// Placement names a participant's placement and says whether the operator declared it.
func Placement(p *registry.Participant) string {
	if p.Placement == "" {
		return string(p.EffectivePlacement()) + " (inferred)"
	}
	return string(p.Placement)
}

// pinnedElsewhere describes the given slots whose pinned accounts are outside a region. It returns "" if there are none.
func pinnedElsewhere(p *registry.Participant, dep *arbiter.Deployment, owners *slot.Map, slots []int, region string) string {
	if p.EffectivePlacement() != registry.Pinned {
		return ""
	}
	count := map[string]int{}
	for _, n := range slots {
		if home := p.DataRegion(n, owners[n], dep.Name); home != region {
			count[home]++
		}
	}
	var parts []string
	for _, home := range slices.Sorted(maps.Keys(count)) {
		parts = append(parts, fmt.Sprintf("the accounts of %d slots stay in %s", count[home], home))
	}
	return strings.Join(parts, ", ")
}

// failoverEffect says what a forced failover of the slots means for a participant.
func failoverEffect(p *registry.Participant, dep *arbiter.Deployment, owners *slot.Map, slots []int, to string) string {
	effect := "calls go to its endpoint in " + to
	switch stay := pinnedElsewhere(p, dep, owners, slots, to); {
	case stay != "":
		effect = stay + " and are UNAVAILABLE while that region is down"
	case p.Endpoints[to] == "":
		effect = "it has NO ENDPOINT in " + to
	case p.EffectivePlacement() != registry.Replicated:
	case p.Movable():
		effect = "its replicas in " + to + " are promoted"
	default:
		effect = "its replicas in " + to + " serve WITHOUT the --at-risk policy, because it cannot adopt accounts"
	}
	return fmt.Sprintf("participant %s is %s: %s", p.Name, Placement(p), effect)
}

// handoverEffect says what a planned move of the slots means for a participant, and whether the move may proceed.
func handoverEffect(p *registry.Participant, dep *arbiter.Deployment, owners *slot.Map, slots []int, to string) (text string, ok bool, next Action) {
	text = "placement " + Placement(p)
	pinned := p.EffectivePlacement() == registry.Pinned
	switch stay := pinnedElsewhere(p, dep, owners, slots, to); {
	case p.Movable() && pinned && slices.ContainsFunc(slots, func(n int) bool { return owners[n].Forced() }):
		return text + ": it has no replicas, so this move would overwrite its accounts with stale data (see Placements in docs/regions.md)", false, next
	case p.Movable():
		return text, true, next
	case p.Placement == registry.Shared, pinned && stay == "":
		return text + ": no data needs to move", true, next
	case p.Placement == registry.Pinned:
		return text + ": " + stay, true, next
	}
	return text + ": its accounts cannot move; declare where they are", false, Action{Kind: SetPlacement, Participant: p.Name}
}

// checkPlacementChange refuses a registration that could serve accounts from stale data. before is nil for a new participant.
func checkPlacementChange(before, after *registry.Participant, dep *arbiter.Deployment, owners *slot.Map) error {
	if after.Placement == registry.Replicated && (!after.Can.Apply || !after.Can.Movable) {
		return fmt.Errorf("a replicated participant must serve apply, release and adopt, but %s is: %s", after.Name, Capabilities(after.Can))
	}
	if before == nil || before.EffectivePlacement() != registry.Pinned {
		return nil
	}
	for n, owner := range owners {
		if from, to := before.DataRegion(n, owner, dep.Name), after.DataRegion(n, owner, dep.Name); from != to {
			return fmt.Errorf("%s is pinned, and this change would redirect its calls from %s to %s, where its data may be stale", after.Name, from, to)
		}
	}
	return nil
}

// pinParticipants records the pins of participants that were registered without them. It runs before any slot moves.
func pinParticipants(ctx context.Context, a *arbiter.Arbiter) error {
	table, err := registry.Load(ctx, a)
	if err != nil {
		return err
	}
	for _, p := range table.All() {
		if p.EffectivePlacement() != registry.Pinned || len(p.Pins) > 0 {
			continue
		}
		dep, err := a.Deployment(ctx)
		if err != nil {
			return err
		}
		owners, err := a.Owners(ctx)
		if err != nil {
			return err
		}
		if !p.UpdatePins(owners, dep.Name) {
			continue
		}
		if err := registry.Set(ctx, a, p); err != nil {
			return fmt.Errorf("participant %s: %w", p.Name, err)
		}
	}
	return nil
}
