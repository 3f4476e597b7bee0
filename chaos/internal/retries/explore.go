package retries

import (
	"math/rand/v2"
	"slices"
)

// Draw returns a seed's schedule on three regions: a handover, a region loss and a degradation, each overlapped by further faults.
// Without volumes, a database is killed where its disk would be filled.
func Draw(seed uint64, volumes bool) Schedule {
	random := rand.New(rand.NewPCG(seed, 0))
	var draw func(choices, kinds []string, depth int) Fault
	draw = func(choices, kinds []string, depth int) Fault {
		order := random.Perm(len(regionNames))
		f := Fault{Kind: choices[random.IntN(len(choices))], Region: regionNames[order[0]]}
		if slices.Contains(withTarget, f.Kind) {
			f.To = regionNames[order[1]]
		}
		if slices.Contains(operations, f.Kind) {
			f.Step = random.IntN(6)
			f.Allow = f.Kind == regionLoss && random.IntN(2) == 0
		}
		if f.Kind == fullDisk && !volumes {
			f.Kind = killDatabase
		}
		if depth > 0 && !slices.Contains(outages, f.Kind) {
			kinds = kindsDuring(f.Kind, kinds)
			f.During = []Fault{draw(kinds, kinds, depth-1)}
		}
		return f
	}
	s := Schedule{Workload: paymentsWorkload, Seed: seed, Regions: len(regionNames)}
	outer := [][]string{{handover}, {regionLoss}, degradations}
	for _, i := range random.Perm(len(outer)) {
		s.Scenarios = append(s.Scenarios, draw(outer[i], slices.Concat(degradations, outages), 2))
	}
	return s
}

// Shrink removes faults from a failing schedule for as long as fails holds. At least one fault remains.
func Shrink(s Schedule, fails func(Schedule) bool) Schedule {
	for _, faults := range reductions(s.Scenarios) {
		smaller := s
		smaller.Scenarios = faults
		if len(faults) > 0 && fails(smaller) {
			return Shrink(smaller, fails)
		}
	}
	return s
}

// reductions returns each way to remove one fault, first with the faults that it contains and then without them.
func reductions(faults []Fault) (all [][]Fault) {
	for i := range faults {
		all = append(all, slices.Concat(faults[:i], faults[i+1:]))
	}
	for i, f := range faults {
		if len(f.During) > 0 {
			all = append(all, slices.Concat(faults[:i], f.During, faults[i+1:]))
		}
		for _, during := range reductions(f.During) {
			f.During = during
			all = append(all, slices.Concat(faults[:i], []Fault{f}, faults[i+1:]))
		}
	}
	return all
}
