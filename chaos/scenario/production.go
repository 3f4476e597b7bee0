package scenario

import "slices"

// productionIDs are the kills, partitions, handover and region loss that the production profile runs.
var productionIDs = []string{"P1", "P1-etcd", "P1-arbiter", "P8", "N1", "N8", "O3", "O3-forced"}

// OnProduction returns the scenarios of the production profile.
func OnProduction() []Scenario {
	all := slices.DeleteFunc(append(All(), Nightly()...), func(s Scenario) bool { return !slices.Contains(productionIDs, s.ID) })
	// P1 causes an etcd election only where etcd is embedded. I12 still runs, and P1-etcd exercises it.
	p1 := &all[slices.IndexFunc(all, func(s Scenario) bool { return s.ID == "P1" })]
	p1.Arms = slices.DeleteFunc(p1.Arms, func(id string) bool { return id == "I12" })
	return all
}

// ProductionSlowdown scales the rates and waits of the production profile, whose 19 servers share the cores that the default's 7 have.
const ProductionSlowdown = 4
