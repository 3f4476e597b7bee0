package control

import (
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/region/place"
	"github.com/lockstep-tx/lockstep/region/reconcile"
	"github.com/lockstep-tx/lockstep/region/slot"
)

func TestABlockExcusesOnlyItsOwnAccount(t *testing.T) {
	ann := place.AccountProblem{Region: "west", Participant: "wallet", Account: "ann"}
	passed := passedAccounts{ann}
	for _, c := range []struct {
		region, participant, account string
		class                        reconcile.Class
		want                         bool
	}{
		{"west", "wallet", "ann", reconcile.AmountAltered, true},
		{"west", "wallet", "bob", reconcile.AmountAltered, false},
		{"west", "points", "ann", reconcile.AmountAltered, false},
		{"west", "wallet", "ann", reconcile.TxMissing, false},
		{"east", "wallet", "ann", reconcile.EffectMissing, false},
		{"east", "wallet", "ann", reconcile.AmountAltered, false},
	} {
		f := reconcile.Finding{Region: c.region, Participant: c.participant, Account: c.account, Class: c.class, Gid: "g", Status: reconcile.Open}
		if got := passed.covers(f); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
	failing := []place.AccountProblem{ann, {Region: "west", Participant: "wallet", Account: "bob"}}
	for count, want := range []string{"stalled", "", "stalled"} {
		if got := passed.stall(&adminclient.RegionStatus{ApplyStuck: "stalled", Incomplete: failing[:count]}); got != want {
			t.Errorf("with %d failing accounts, the stall is %q", count, got)
		}
	}
}

func TestOnlyAHomesBlockIsMirrored(t *testing.T) {
	var owners slot.Map
	owners[slot.Of("ann")].Region = "west"
	owners[slot.Of("bob")].Region = "east"
	passed := passedAccounts{{Region: "west", Account: "ann"}, {Region: "west", Account: "bob"}}
	var got string
	for _, block := range passed.missingMirrors(&owners, []string{"east", "north", "west"}) {
		got += block.Account + " in " + block.Region + "; "
	}
	if got != "ann in east; ann in north; " {
		t.Errorf("the new blocks are %s", got)
	}
}
