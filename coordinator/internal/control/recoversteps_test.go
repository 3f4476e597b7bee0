package control

import (
	"testing"

	"github.com/lockstep-tx/lockstep/region/slot"
)

func TestASlotFailsBackToWhereAnOperatorLastPlacedIt(t *testing.T) {
	for name, c := range map[string]struct {
		seals       []slot.Seal
		owner, want int
	}{
		"handed over":              {[]slot.Seal{{Epoch: 101}}, 2, 0},
		"failed over":              {[]slot.Seal{{Epoch: 101, Forced: true}}, 2, 1},
		"failed over twice":        {[]slot.Seal{{Epoch: 101, Forced: true}, {Epoch: 202, Forced: true}}, 3, 1},
		"handed over, failed over": {[]slot.Seal{{Epoch: 101}, {Epoch: 202, Forced: true}}, 3, 2},
		"failed over, handed over": {[]slot.Seal{{Epoch: 101, Forced: true}, {Epoch: 202}}, 3, 0},
		"failback rolled back":     {[]slot.Seal{{Epoch: 101, Forced: true}, {Epoch: 202}}, 2, 1},
	} {
		if got := displacedFrom(c.seals, c.owner); got != c.want {
			t.Errorf("%s: region %d, want %d", name, got, c.want)
		}
	}
}
