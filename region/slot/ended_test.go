package slot

import (
	"maps"
	"testing"
)

func TestEndedChainsHaveNoSealOfAMoveThatWasRolledBack(t *testing.T) {
	handedOver, rolledBack, forced := Seal{Epoch: 101, Seq: 4}, Seal{Epoch: 202, Seq: 9}, Seal{Epoch: 302, Seq: 7, Forced: true}
	for name, c := range map[string]struct {
		owner Owner
		seals []Seal
		want  map[int]Seal
	}{
		"before a failover": {Owner{Epoch: 302}, []Seal{handedOver, rolledBack}, map[int]Seal{1: handedOver}},
		"during it":         {Owner{Epoch: 403, Lost: 302}, []Seal{handedOver, rolledBack}, map[int]Seal{1: handedOver}},
		"after it":          {Owner{Epoch: 403, Lost: 302}, []Seal{handedOver, rolledBack, forced}, map[int]Seal{1: handedOver, 2: forced}},
	} {
		if got := c.owner.EndedChains(c.seals); !maps.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}
