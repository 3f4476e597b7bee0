package takeover

import (
	"maps"
	"testing"

	"github.com/lockstep-tx/lockstep/region/slot"
)

// North was failed over to east, published two more events in slot 7, and east was then failed over to west.
func TestAPromotionWaitsForNoEventPastAnEarlierFailover(t *testing.T) {
	const east, north = 1, 3
	q := &inquiry{ended: map[chain]*slot.Seal{
		{north, 7}: {Seq: 2, Forced: true},
		{east, 7}:  {Seq: 9, Forced: true},
		{north, 8}: {Seq: 5, Forced: true},
		{north, 9}: {Seq: 1}, // It was handed over, and may have come back since.
	}}
	reported := map[chain]uint64{{north, 7}: 4, {north, 8}: 3, {north, 9}: 6, {north, 10}: 8}
	want := map[chain]uint64{{north, 7}: 2, {north, 8}: 3, {north, 9}: 6, {north, 10}: 8}
	if got := q.withinSeals(reported); !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
