package bench

import (
	"errors"
	"os"
	"slices"

	"github.com/lockstep-tx/lockstep/chaos/proc"
	process "github.com/lockstep-tx/lockstep/coordinator/bench/proc"
)

// Components that callers look up by name.
const (
	Clients      = "clients"
	Coordinators = "coordinators"
	postgres     = "PostgreSQL"
)

// Processes has the pids of each component, over all regions.
type Processes map[string][]int

// ProcessesOf lists a deployment's processes, and this one as Clients.
func ProcessesOf(arbiter []*proc.Node, regions []*proc.Region) (Processes, error) {
	pids := Processes{Clients: {os.Getpid()}}
	add := func(name string, nodes ...*proc.Node) {
		for _, n := range nodes {
			pids[name] = append(pids[name], n.PID())
		}
	}
	add("arbiter", arbiter...)
	for _, r := range regions {
		add(Coordinators, r.Coordinators...)
		add("etcd", r.Etcd...)
		add("brokers", r.Broker)
		add("participants", r.Wallet)
		pid, err := r.Database.PID()
		if err != nil {
			return nil, err
		}
		if !slices.Contains(pids[postgres], pid) {
			pids[postgres] = append(pids[postgres], pid)
		}
	}
	return pids, nil
}

// Usage returns each component's consumption so far. PostgreSQL's includes its child processes.
func (p Processes) Usage() (by map[string]process.Usage, err error) {
	by = map[string]process.Usage{}
	for name, pids := range p {
		read := process.ReadUsage
		if name == postgres {
			read = process.ReadTreeUsage
		}
		for _, pid := range pids {
			one, readErr := read(pid)
			by[name], err = by[name].Add(one), errors.Join(err, readErr)
		}
	}
	return by, err
}
