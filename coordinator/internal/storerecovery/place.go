package storerecovery

import (
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// Place says which region owns each slot. *place.Place implements it.
type Place interface {
	// Owners returns nil until they are known.
	Owners() *slot.Map
	Deployment() arbiter.Deployment
	RegionName(index int) string
}

// OneRegion is the Place of a deployment without an arbiter. Its value is the region's name.
type OneRegion string

// Owners implements Place.
func (r OneRegion) Owners() *slot.Map {
	var owners slot.Map
	for n := range owners {
		owners[n] = slot.Owner{Region: string(r), Epoch: 1, Status: slot.Active}
	}
	return &owners
}

// Deployment implements Place.
func (r OneRegion) Deployment() arbiter.Deployment {
	return arbiter.Deployment{Regions: []string{string(r)}}
}

// RegionName implements Place.
func (r OneRegion) RegionName(int) string { return string(r) }
