package sim

import (
	"slices"

	"github.com/lockstep-tx/lockstep/region/survival"
)

// This file models the database of the unused participant; see participantstore/aside.go.

func (c *watcher) probeUnused() survival.Part {
	d, own := c.d, c.site
	part := survival.Part{Kind: survival.Participant, Region: own.name, Name: "sidecar", Spared: d.spares(own)}
	if d.suffers(own, unusedDown) {
		part.Cause = survival.Down
	} else if own.isAside {
		part.Cause = survival.Outdated
	}
	part.Calls = c.call(1, part.Cause == survival.Works, 0)
	return part
}

func (d *deployment) spares(s *site) bool {
	isLast := !slices.ContainsFunc(d.sites, func(other *site) bool { return other != s && !other.isAside })
	return d.countHomes(s) == 0 && (s.isAside || isLast && d.suffers(s, unusedDown))
}

func (d *deployment) hasCompleteReplica(of, s *site) bool {
	return s != of && !s.isAside && d.roster.Regions[s.name].State == survival.Current
}

func (c *watcher) setAside() {
	d := c.d
	if c.action.Databases != "sidecar" {
		panic(c.name + " sets a database aside that requests use: " + c.action.Databases)
	}
	if c.revision == d.revision && slices.ContainsFunc(d.sites, func(s *site) bool { return d.hasCompleteReplica(c.site, s) }) {
		c.site.isAside = true
	}
}

func (d *deployment) recoverAside(s *site) {
	isSource := func(other *site) bool {
		return d.hasCompleteReplica(s, other) && d.calls(s, other) && !d.suffers(other, unusedDown)
	}
	if d.roster.Regions[s.name].State == survival.Current && !d.suffers(s, unusedDown) && slices.ContainsFunc(d.sites, isSource) {
		s.isAside = false
	}
}
