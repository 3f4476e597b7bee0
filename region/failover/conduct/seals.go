package conduct

import (
	"fmt"
	"maps"
	"slices"

	"github.com/lockstep-tx/lockstep/region/slot"
)

// Mark is how far a frozen journal has a slot's chain of the lost region. Chain is lower-case hexadecimal.
type Mark struct {
	Slot  int    `json:"slot"`
	Epoch uint64 `json:"epoch"`
	Seq   uint64 `json:"seq"`
	Chain string `json:"chain"`
}

// Seals gives each slot's forced seal: the highest event in any journal, by region. An error where a slot is in no journal's
// answer, or two journals have another chain at the same event: then one of them is not what it should be, and nobody may
// choose.
func Seals(epochs map[int]slot.Epoch, marks map[string][]Mark) (map[int]*slot.Seal, error) {
	return SealsFor("", epochs, marks)
}

// SealsFor is Seals for a failover's target. Of two equally long branches of a fork it chooses the target's, or else the first region's.
// The regions with the other branch move it to their divergence records.
func SealsFor(target string, epochs map[int]slot.Epoch, marks map[string][]Mark) (map[int]*slot.Seal, error) {
	out := map[int]*slot.Seal{}
	from, latest := map[int]string{}, latestMarks(marks)
	for _, region := range slices.Sorted(maps.Keys(marks)) {
		for _, m := range marks[region] {
			epoch, asked := epochs[m.Slot]
			if !asked {
				continue
			}
			if m.Epoch > uint64(epoch) {
				return nil, fmt.Errorf("slot %d: the journal of region %s is at epoch %d already, the slot was taken from epoch %d", m.Slot, region, m.Epoch, epoch)
			}
			if later := latest[m.Slot]; m.Epoch != 0 && m.Epoch < later.Epoch && m.Seq >= later.Seq {
				continue // A later epoch has reused its numbers, so an earlier failover has cut this branch off.
			}
			have := out[m.Slot]
			forked := have != nil && have.Seq == m.Seq && have.Chain != m.Chain
			if forked && target == "" {
				return nil, fmt.Errorf("slot %d: the journals of %s and %s have different chains at event %d; next: lockstep drift run", m.Slot, from[m.Slot], region, m.Seq)
			}
			if have == nil || m.Seq > have.Seq || forked && region == target {
				out[m.Slot], from[m.Slot] = &slot.Seal{Epoch: epoch, Seq: m.Seq, Chain: m.Chain, Forced: true}, region
			}
		}
	}
	for n := range epochs {
		if out[n] == nil {
			return nil, fmt.Errorf("slot %d: no journal reports its position", n)
		}
	}
	return out, nil
}

// CutOff lowers the marks of journals that have missed an earlier failover of the same region, and still have events beyond its seal.
// Those events do not count, so they must not become part of the next seal. earlier has each slot's seals, oldest first.
func CutOff(marks []Mark, earlier map[int][]slot.Seal) []Mark {
	marks = slices.Clone(marks)
	for i, m := range marks {
		for _, seal := range earlier[m.Slot] {
			missed := seal.Forced && m.Epoch != 0 && slot.Epoch(m.Epoch) <= seal.Epoch && slot.Epoch(m.Epoch).Region() == seal.Epoch.Region()
			if missed && marks[i].Seq >= seal.Seq {
				marks[i].Seq, marks[i].Chain = seal.Seq, seal.Chain
			}
		}
	}
	return marks
}

// latestMarks returns a mark of each slot's highest epoch.
func latestMarks(marks map[string][]Mark) map[int]Mark {
	latest := map[int]Mark{}
	for _, all := range marks {
		for _, m := range all {
			if known := latest[m.Slot]; m.Epoch > known.Epoch || m.Epoch == known.Epoch && m.Seq > known.Seq {
				latest[m.Slot] = m
			}
		}
	}
	return latest
}
