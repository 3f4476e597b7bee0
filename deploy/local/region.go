package local

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"sync"
)

// Region is the processes that are lost together.
type Region struct {
	Name string
	// Addresses and Kafka are for Deployment.Topology.
	Addresses
	Kafka string
	// Member is its member of Deployment.Arbiter. It and Broker may be nil.
	Member, Broker *Node
	Coordinators   []*Node
	Services       []*Service
	// IsLost makes Deployment.Start leave it out.
	IsLost bool
}

// AddRegion adds a region with the embedded broker and one embedded coordinator, which reads regionsFile.
// Their data and logs are in the region's directory in Dir.
func (d *Deployment) AddRegion(name string, at Addresses, kafka, regionsFile string, flags ...string) (*Region, error) {
	dir := filepath.Join(d.Dir, name)
	coordinator := d.Node(name+"/coordinator", Embedded(filepath.Join(dir, "coordinator", "data"), at).InRegion(name, regionsFile).With(flags...))
	coordinator.Spec.Log = filepath.Join(dir, "coordinator", "log")
	r := &Region{Name: name, Addresses: at, Kafka: kafka, Coordinators: []*Node{coordinator}, Broker: d.Node(name+"/broker", Broker(filepath.Join(dir, "broker"), kafka))}
	d.Regions = append(d.Regions, r)
	return r, os.MkdirAll(filepath.Join(dir, "coordinator"), 0o700)
}

// StartRegion starts those of a region's nodes that do not run, and waits until all are ready.
func (d *Deployment) StartRegion(ctx context.Context, r *Region) error {
	first, last := []*Node{r.Member, r.Broker}, slices.Clone(r.Coordinators)
	if d.CoordinatorsFirst {
		first, last = append(first, last...), nil
	}
	if err := ensureReady(ctx, first); err != nil {
		return err
	}
	for _, s := range r.Services {
		if err := d.StartService(ctx, s); err != nil {
			return err
		}
	}
	if err := ensureReady(ctx, last); err != nil {
		return err
	}
	for _, s := range r.Services { // A service may be ready only with its coordinator.
		if err := s.await(ctx, s.Ready); err != nil {
			return err
		}
	}
	return nil
}

func ensureReady(ctx context.Context, nodes []*Node) error {
	for _, n := range withoutNil(nodes) {
		if err := n.ensure(ctx, n.Ready); err != nil {
			return err
		}
	}
	return nil
}

func withoutNil(nodes []*Node) []*Node {
	return slices.DeleteFunc(nodes, func(n *Node) bool { return n == nil })
}

// Nodes returns all of its nodes.
func (r *Region) Nodes() []*Node {
	nodes := append([]*Node{r.Member, r.Broker}, r.Coordinators...)
	for _, s := range r.Services {
		nodes = append(nodes, s.application, s.Node)
	}
	return withoutNil(nodes)
}

// Kill kills all of its nodes at once.
func (r *Region) Kill() {
	var all sync.WaitGroup
	for _, n := range r.Nodes() {
		all.Go(n.Kill)
	}
	all.Wait()
}
