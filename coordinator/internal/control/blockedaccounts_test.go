package control

import (
	"reflect"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/region/history"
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

func TestADamagedAccountExcusesItsOwnFindingsInEveryRegion(t *testing.T) {
	passed := passedAccounts{
		{Region: "east", Participant: "wallet", Account: "ann", Slot: 1, Cause: history.DamagedAtRejoin},
		{Region: "east", Participant: "wallet", Account: "bob", Slot: 2, Cause: history.HomeWasBlocked},
		{Region: "west", Participant: "wallet", Account: "eve", Slot: 3, Cause: history.DamagedAtRejoin},
	}
	for _, c := range []struct {
		finding reconcile.Finding
		want    bool
	}{
		{reconcile.Finding{Region: "east", Participant: "wallet", Account: "ann"}, true},
		{reconcile.Finding{Region: "west", Participant: "wallet", Account: "ann"}, true},
		{reconcile.Finding{Region: "east", Participant: "points", Account: "ann"}, false},
		{reconcile.Finding{Region: "west", Participant: "wallet", Account: "bob"}, false},
		{reconcile.Finding{Region: "west", Participant: "wallet", Account: "eve"}, false},
		{reconcile.Finding{Region: "east", Participant: "wallet", Account: "ann", Class: reconcile.TxMissing}, false},
		{reconcile.Finding{Region: "east", Participant: "wallet", Account: "ann", Class: reconcile.Invariant}, false},
		{reconcile.Finding{Region: "east", Participant: "wallet", Account: "ann", Rest: reconcile.Open}, false},
	} {
		if got := passed.isolates("east", c.finding); got != c.want {
			t.Errorf("%+v: got %v", c.finding, got)
		}
	}
	if stay := passed.in("west"); !stay.hasSlot(1) || stay.hasSlot(2) {
		t.Errorf("a failback from west leaves %v", stay)
	}
}

func TestOnlyAPositiveVerdictBecomesPartial(t *testing.T) {
	mirrored := Region{Region: "east", Blocked: []place.AccountProblem{{Account: "bob", Cause: history.HomeWasBlocked}}}
	waiting := Region{Region: "west", Waiting: []place.AccountProblem{{Participant: "wallet", Account: "ann"}}}
	for _, c := range []struct {
		before, want Survival
		region       Region
	}{
		{Survival{Survives: true}, Survival{Survives: true}, mirrored},
		{Survival{Survives: true}, Survival{Partly: true, Why: "SQL in west rejects the rows of these accounts, which stay usable: wallet/ann"}, waiting},
		{Survival{Why: "east is out"}, Survival{Why: "east is out"}, waiting},
	} {
		got := c.before
		if got.except([]Region{c.region}); !reflect.DeepEqual(got, c.want) {
			t.Errorf("%+v becomes %+v", c.before, got)
		}
	}
}

func TestUnadoptedSlotsNameTheOnlyParticipantThatLacksThem(t *testing.T) {
	onlyBonus := adminclient.RegionStatus{Unadopted: []int{1, 2}, UnadoptedBy: "bonus"}
	for _, c := range []struct {
		second     adminclient.RegionStatus
		want, name string
	}{
		{adminclient.RegionStatus{}, "2 slots moved to west without their accounts of bonus, whose payments wait", "bonus"},
		{adminclient.RegionStatus{Unadopted: []int{3}, UnadoptedBy: "bonus"}, "3 slots moved to west without their accounts of bonus, whose payments wait", "bonus"},
		{adminclient.RegionStatus{Unadopted: []int{3}}, "3 slots moved to west without their accounts, whose payments wait", ""},
	} {
		for _, statuses := range [][]adminclient.CoordinatorStatus{{{Status: onlyBonus}, {Status: c.second}}, {{Status: c.second}, {Status: onlyBonus}}} {
			west := mergeStatuses("west", statuses)
			var list issueList
			list.addAccounts(&west)
			if got := list[rankAccounts]; len(got) != 1 || got[0].Summary != c.want || got[0].Part.Name != c.name {
				t.Errorf("got %+v, want %q", got, c.want)
			}
		}
	}
}
