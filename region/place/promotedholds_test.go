package place

import (
	"testing"

	"github.com/lockstep-tx/lockstep/region/failover/recovery"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

func TestAHoldOfAPromotedAccountCountsAsAClients(t *testing.T) {
	var owners slot.Map
	owners[slot.Of("promoted")] = slot.Owner{Region: "west", Epoch: 202, Lost: 101}
	p := new(Place)
	p.owners.Store(&owners)
	ledger := registry.Participant{Can: &registry.Capabilities{Apply: true, Tries: true}}
	sdk := registry.Participant{Can: &registry.Capabilities{Apply: true, Tries: true, History: true}}
	for name, c := range map[string]struct {
		at             registry.Participant
		account, state string
		want           bool
	}{
		"a promoted account":                {ledger, "promoted", recovery.Tried, true},
		"a home that has survived":          {ledger, "survivor", recovery.Tried, false},
		"a posting":                         {ledger, "promoted", recovery.Confirmed, false},
		"a participant that says who tried": {sdk, "promoted", recovery.Tried, false},
	} {
		if got := p.isHeldSinceFailover(&c.at, recovery.Try{Account: c.account, State: c.state}); got != c.want {
			t.Errorf("%s: %t", name, got)
		}
	}
}
