package scenario

import "slices"

// productionIDs are the kills, partitions, handover and region loss that the production profile runs.
var productionIDs = []string{"P1", "P1-etcd", "P1-arbiter", "P8", "N1", "N8", "O3", "O3-forced"}

// OnProduction returns the scenarios of the production profile.
func OnProduction() []Scenario {
	return slices.DeleteFunc(append(All(), Nightly()...), func(s Scenario) bool { return !slices.Contains(productionIDs, s.ID) })
}
