package reconcile

import (
	"maps"
	"slices"
	"testing"

	"github.com/lockstep-tx/lockstep/region/history"
	"github.com/lockstep-tx/lockstep/region/slot"
)

func TestARepairedDuplicateIsNotADifference(t *testing.T) {
	all := accountPostings{
		"g:pay": {Net: -9}, "g:pay~2": {Net: -9}, "mend:g:pay~2": {Net: 9, Recent: true},
		"h:pay": {Net: -5}, "mend:h:pay": {Net: 6}, "mend:forged": {Net: 1},
	}
	all.dropRepaired()
	if got, want := slices.Sorted(maps.Keys(all)), []string{"g:pay", "h:pay", "mend:forged", "mend:h:pay"}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestAMirroredBlockDoesNotMakeARefusedHomeTheSource(t *testing.T) {
	s := &stateScan{Scanner: &Scanner{}, audits: map[string]*audit{}}
	s.Regions, s.Owners = []string{"east", "west"}, &slot.Map{}
	s.Owners[slot.Of("ann")].Region = "west"
	for region, cause := range map[string]string{"east": history.HomeWasBlocked, "west": history.AdoptionRefused + "it differs"} {
		s.audits[region] = &audit{Blocks: []struct{ Account, Gid, Cause string }{{Account: "ann", Cause: cause}}}
		s.audits[region].Ledger.Accounts = map[string]*ledgerAccount{"ann": {Revision: 1}}
	}
	if source := s.authority("ann"); source != "east" {
		t.Errorf("the source of repairs is %s", source)
	}
}
