package dev

import (
	"context"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/deploy/local"
	"github.com/lockstep-tx/lockstep/region/delay"
)

// reportExits names, once, each process that has ended although its region is not lost.
func (d *dev) reportExits(ctx context.Context) {
	reported := map[*local.Process]bool{}
	for delay.Wait(ctx, time.Second) {
		for _, p := range d.exited() {
			if !reported[p] && ctx.Err() == nil {
				reported[p] = true
				d.say("%s has ended (%v), and is not restarted. See %s.", p.Name, p.Cmd.ProcessState, p.Log)
			}
		}
	}
}

func (d *dev) exited() (all []*local.Process) {
	d.mu.Lock()
	defer d.mu.Unlock()
	nodes := slices.Clone(d.launcher.Arbiter[:1]) // The other members belong to regions.
	for _, r := range d.launcher.Regions {
		if r.Name != d.state.Lost {
			nodes = append(nodes, r.Nodes()...)
		}
	}
	for _, n := range nodes {
		if p := n.Process(); p != nil && p.HasEnded() {
			all = append(all, p)
		}
	}
	return all
}
