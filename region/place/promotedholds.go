package place

import (
	"github.com/lockstep-tx/lockstep/region/failover/recovery"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// isHeldSinceFailover reports whether a try must count as a client's, at a participant that does not record who has sent it.
//
// A replica has no holds, and a failover recreates only those of known records. So if an account was promoted and has a hold of
// a gid without a record, a client has sent that try after the failover. It may differ from the try that the failed region has committed.
func (p *Place) isHeldSinceFailover(part *registry.Participant, try recovery.Try) bool {
	recordsSender := part.Can != nil && part.Can.History
	hasReplicas := part.EffectivePlacement() == registry.Replicated
	if recordsSender || !hasReplicas || try.State != recovery.Tried || try.Account == "" {
		return false
	}
	owners := p.owners.Load()
	return owners != nil && owners[slot.Of(try.Account)].MayLackCommits()
}
