package unreplicated

import (
	"testing"

	"github.com/lockstep-tx/lockstep/region/slot"
)

func TestProgressNeverPassesAnUnacknowledgedEvent(t *testing.T) {
	var all samples
	for at := int64(1); at <= 1000; at++ { // Slot 0 gets event n just before time n. Slot 1 gets one event before time 500.
		all = all.add(sample{at, &[slot.Count]uint64{uint64(at), uint64(min(at/500, 1))}})
	}
	if len(all) > samplesMax {
		t.Fatalf("%d samples are kept", len(all))
	}
	until := func(acknowledged map[int]uint64, owned ...int) int64 {
		if i := all.newestWithin(acknowledged, owned); i >= 0 {
			return all[i].at
		}
		return 0
	}
	if got := until(map[int]uint64{0: 1000}, 0, 1); got == 0 || got >= 500 {
		t.Errorf("with one slot stuck since 500, the progress is %d", got)
	}
	if got := until(map[int]uint64{0: 1000}, 0); got != 1000 {
		t.Errorf("a slot that has left holds the progress at %d", got)
	}
	if got := until(nil, 0); got != 0 {
		t.Errorf("without acknowledgements the progress is %d", got)
	}
}

func TestOnlyAFailedOverRegionIsLeftOut(t *testing.T) {
	forced, planned := slot.Seal{Epoch: 101, Forced: true}, slot.Seal{Epoch: 301}
	for name, c := range map[string]struct {
		owners slot.Map
		seals  []slot.Seal
		want   bool
	}{
		"a standby":             {owners: slot.Map{{Epoch: 102}}},
		"unrecovered":           {owners: slot.Map{{Epoch: 202, Lost: 101}, {Epoch: 101}}, want: true},
		"given up":              {owners: slot.Map{{Epoch: 303}}, seals: []slot.Seal{forced, {Epoch: 202}}, want: true},
		"failed back":           {owners: slot.Map{{Epoch: 301}}, seals: []slot.Seal{forced, {Epoch: 202}}},
		"handed over afterward": {owners: slot.Map{{Epoch: 402}}, seals: []slot.Seal{forced, {Epoch: 202}, planned}},
	} {
		if got := failedOver(1, &c.owners, map[int][]slot.Seal{0: c.seals}); got != c.want {
			t.Errorf("%s: failed over is %t", name, got)
		}
	}
}
