package place

import (
	"fmt"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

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
		return t, fmt.Errorf("participant %s keeps the accounts of slot %d only in region %s, which has not recovered from a failover", t.Participant.Name, t.Slot, t.Region)
	}
	return t, nil
}

func (p *Place) regionIndex(name string) int {
	dep := p.Deployment()
	return dep.Index(name)
}
