package place

import (
	"errors"
	"fmt"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

var errNotRecovered = errors.New("has not recovered from a failover")

// route directs a call to the region that has its account's data. The engine retries a call that cannot be routed.
//
// A failed region gets no new work for its pinned accounts until it has recovered. Confirms and cancels still go there,
// because its recovery depends on them.
func (p *Place) route(table *registry.Table, c *engine.Call, owners *slot.Map) (registry.Target, error) {
	t, err := table.ResolveWith(c.URL, c.Account, c.Payload, c.Slot, owners, func(part *registry.Participant, n int) string {
		return part.DataRegion(n, owners[n], p.RegionName)
	})
	if err != nil {
		return t, err
	}
	owner := owners[t.Slot]
	failed := t.Region != owner.Region && owner.Lost != 0 && owner.LostBy(p.regionIndex(t.Region)) != 0
	if failed && (c.Op == txn.OpTry || c.Op == txn.OpAction) {
		return t, fmt.Errorf("participant %s keeps the accounts of slot %d only in region %s, which %w", t.Participant.Name, t.Slot, t.Region, errNotRecovered)
	}
	return t, nil
}

// RequireRoute fails if --survive region has failed over the region to which a new branch's account is pinned.
// The transaction could only abort, and would then stay in the arbiter until that region could take the cancel.
func (p *Place) RequireRoute(table *registry.Table, gid txn.Gid, b *txn.Branch) error {
	owners, n := p.owners.Load(), slot.Of(string(gid))
	if owners == nil || !owners[n].Strict || b.Message {
		return nil
	}
	if part, _ := table.Split(b.Confirm); part == nil || part.EffectivePlacement() != registry.Pinned {
		return nil
	}
	_, err := p.route(table, &engine.Call{Op: txn.OpTry, URL: b.Confirm, Account: b.Account, Payload: b.Payload, Slot: n}, owners)
	if !errors.Is(err, errNotRecovered) { // The branch's own calls report other routing errors.
		return nil
	}
	return err
}

func (p *Place) regionIndex(name string) int {
	dep := p.Deployment()
	return dep.Index(name)
}
