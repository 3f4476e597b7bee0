package schedules

import (
	"math/rand/v2"
	"slices"
)

const (
	disastersPerSchedule = 2
	// longestOutage is in seconds. It exceeds the transactions' timeout.
	longestOutage = 45
)

// Draw returns a seed's schedule on three regions, with all requests. In random order it has two disasters, and a handover,
// a region loss or a degradation that further faults overlap. Consecutive seeds take turns through the kinds of disaster.
// Without volumes, a database is killed where its disk would be filled.
func Draw(seed uint64, volumes bool) Schedule {
	d := drawer{Rand: rand.New(rand.NewPCG(seed, 0))}
	if !volumes {
		d.noVolume = slices.Clone(regionNames)
	}
	s := Schedule{Workload: paymentsWorkload, Seed: seed, Regions: len(regionNames), AllRequests: true}
	for n := range uint64(disastersPerSchedule) {
		f := d.fault([]string{nthDisaster(seed*disastersPerSchedule + n)}, nil, 0)
		if slices.Contains(unusableStores, f.Kind) {
			f.Seconds = d.IntN(longestOutage)
			if d.IntN(2) == 0 {
				f.During = []Fault{d.fault(besideStores, nil, 0)}
			}
		}
		d.noVolume = append(d.noVolume, f.Region) // Backups and standbys do not fit on a volume.
		s.Scenarios = append(s.Scenarios, f)
	}
	outer := [][]string{{handover}, {regionLoss}, degradations}
	s.Scenarios = append(s.Scenarios, d.fault(outer[d.IntN(len(outer))], slices.Concat(degradations, outages), 2))
	d.Shuffle(len(s.Scenarios), func(i, j int) { s.Scenarios[i], s.Scenarios[j] = s.Scenarios[j], s.Scenarios[i] })
	return s
}

// nthDisaster goes through all disasters in rounds, each in another order.
func nthDisaster(n uint64) string {
	kinds := uint64(len(disasters))
	return disasters[rand.New(rand.NewPCG(n/kinds, 1)).Perm(len(disasters))[n%kinds]]
}

type drawer struct {
	*rand.Rand
	// noVolume names the regions whose disk cannot be filled.
	noVolume []string
}

// fault draws one of choices, and nests depth faults of kinds in it.
func (d *drawer) fault(choices, kinds []string, depth int) Fault {
	order := d.Perm(len(regionNames))
	f := Fault{Kind: choices[d.IntN(len(choices))], Region: regionNames[order[0]]}
	if slices.Contains(withTarget, f.Kind) {
		f.To = regionNames[order[1]]
	}
	if slices.Contains(operations, f.Kind) {
		f.Step = d.IntN(6)
	}
	if f.Kind == regionLoss {
		f.Allow, f.Retried, f.Restored = d.IntN(2) == 0, d.IntN(2) == 0, d.IntN(3) == 0
	}
	if f.Kind == diskLoss {
		f.Aborted = d.IntN(2) == 0
	}
	if f.Restored {
		d.noVolume = append(d.noVolume, f.Region)
	}
	if f.Kind == fullDisk && slices.Contains(d.noVolume, f.Region) {
		f.Kind = killDatabase
	}
	if depth > 0 && !slices.Contains(outages, f.Kind) {
		kinds = kindsDuring(f.Kind, kinds)
		f.During = []Fault{d.fault(kinds, kinds, depth-1)}
	}
	return f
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
