package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
	"github.com/lockstep-tx/lockstep/chaos/proc"
)

// cpuSeconds is CPU time by component.
type cpuSeconds map[string]float64

// measureCPU returns the CPU time that was used while f ran.
func measureCPU(d *proc.Deployment, f func() error) (cpuSeconds, error) {
	processes, err := bench.ProcessesOf(d.Arbiter, d.Regions[:])
	if err != nil {
		return nil, err
	}
	before, err := processes.Usage()
	if err != nil {
		return nil, err
	}
	if err := f(); err != nil {
		return nil, err
	}
	after, err := processes.Usage()
	used := cpuSeconds{}
	for name := range after {
		used[name] = after[name].Sub(before[name]).CPU.Seconds()
	}
	return used, err
}

// deployment is the total without the benchmark's own process.
func (c cpuSeconds) deployment() (seconds float64) {
	for name, s := range c {
		if name != bench.Clients {
			seconds += s
		}
	}
	return seconds
}

// scaled lists the deployment's components, each multiplied by factor.
func (c cpuSeconds) scaled(format string, factor float64) string {
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(c)) {
		if name != bench.Clients {
			parts = append(parts, name+" "+fmt.Sprintf(format, c[name]*factor))
		}
	}
	return strings.Join(parts, ", ")
}
