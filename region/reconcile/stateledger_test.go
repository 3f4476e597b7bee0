package reconcile

import (
	"maps"
	"slices"
	"testing"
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
