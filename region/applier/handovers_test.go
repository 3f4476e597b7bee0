package applier

import (
	"math"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/posting"
	"github.com/lockstep-tx/lockstep/region/slot"
)

func TestOnlyAPlannedMoveLeavesAFirstDeliveryUnmarked(t *testing.T) {
	east := slot.Owner{Region: "east", Epoch: 201, Status: slot.Active}
	afterLoss := slot.Owner{Region: "east", Epoch: 201, Status: slot.Active, Seal: &slot.Seal{Epoch: 102, Forced: true}}
	sealed := slot.Owner{Region: "east", Epoch: 201, Status: slot.Sealed, Seal: &slot.Seal{Epoch: 201}}
	given := slot.Owner{Region: "west", Epoch: 302, Status: slot.Active, Seal: sealed.Seal}
	taken := slot.Owner{Region: "west", Epoch: 302, Status: slot.Active, Lost: 201}
	later := slot.Owner{Region: "west", Epoch: 402, Status: slot.Active}
	const gidSlot, accountSlot = 0, 1
	for name, c := range map[string]struct {
		moving      int
		owners      []slot.Owner
		confirmedAt int64
		want        posting.Purpose
	}{
		"sealed":                   {gidSlot, []slot.Owner{east, sealed}, 1, posting.Replicate},
		"given":                    {gidSlot, []slot.Owner{east, given}, 1, posting.Replicate},
		"never seen active":        {gidSlot, []slot.Owner{sealed, given}, 1, posting.Resend},
		"sealed after a loss":      {gidSlot, []slot.Owner{afterLoss, sealed}, 1, posting.Resend},
		"given after a loss":       {gidSlot, []slot.Owner{afterLoss, sealed, given}, 1, posting.Resend},
		"taken":                    {gidSlot, []slot.Owner{east, taken}, 1, posting.Resend},
		"an epoch was missed":      {gidSlot, []slot.Owner{east, later}, 1, posting.Resend},
		"the account has arrived":  {accountSlot, []slot.Owner{east, given}, 1, posting.Replicate},
		"it had arrived before":    {accountSlot, []slot.Owner{east, given}, math.MaxInt64, posting.Resend},
		"the account was promoted": {accountSlot, []slot.Owner{east, taken}, 1, posting.Resend},
	} {
		var recent recentOwners
		var got posting.Purpose
		for _, owner := range c.owners {
			owners := &slot.Map{east, east}
			owners[c.moving] = owner
			branch := &posting.Record{Tx: &txn.State{Epoch: 201, BegunAt: 1}, Branch: &txn.Branch{Two: txn.OpState{DoneAt: c.confirmedAt}}}
			branch.Slot, branch.AccountSlot = gidSlot, accountSlot
			got = recent.firstPurpose(owners, "west", branch)
		}
		if got != c.want {
			t.Errorf("%s: the purpose is %v, want %v", name, got, c.want)
		}
	}
}

// A handover begins such a chain for each slot.
func TestANewChainStartsWithAFirstDelivery(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	m := &marks{copies: r.c, resent: map[string]string{}}
	var owners slot.Map
	owners[slot.Of("{new}")] = slot.Owner{Region: "east", Epoch: 101, Status: slot.Active}
	r.add("{old}1", txn.ModeTCC, true)
	a, stop := r.startWith(nil, func(c *Config) { c.Invoker, c.Owners = m, func() *slot.Map { return &owners } })
	r.writer = a
	r.until("the applier has started", func() bool { return a.Lag() == 0 })
	r.add("{new}1", txn.ModeTCC, true)
	r.until("the applier has caught up", func() bool { return a.Lag() == 0 })
	stop()
	if got := m.resent["{new}1/0"]; got != "false " {
		t.Errorf("marked as resent: %q", got)
	}
}
