package place

import (
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/topology"
)

// SetRegions replaces the deployment and its addresses after a region was added or removed.
func (p *Place) SetRegions(dep arbiter.Deployment, file *topology.File) {
	p.regionsMu.Lock()
	defer p.regionsMu.Unlock()
	p.dep, p.cfg.Topology = dep, file
}

// Topology returns the current addresses. The pointer changes only with SetRegions.
func (p *Place) Topology() *topology.File {
	p.regionsMu.RLock()
	defer p.regionsMu.RUnlock()
	return p.cfg.Topology
}

// RegionName returns the name of the region with an index, or "" if there is none.
func (p *Place) RegionName(index int) string {
	dep := p.Deployment()
	return dep.Name(index)
}
