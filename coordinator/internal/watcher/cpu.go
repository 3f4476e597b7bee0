package watcher

import (
	"fmt"
	"time"

	"github.com/prometheus/procfs"

	"github.com/lockstep-tx/lockstep/region/survival"
)

// This file notices when the coordinator's machine has no CPU time to spare.

// leastSpare is the share of spare CPU time below which a machine is saturated.
const leastSpare = 0.1

// cpuSample has the machine's CPU seconds since it started.
type cpuSample struct {
	at           time.Time
	spare, total float64
}

// sampleCPU counts the time of processes with a low priority as spare, because they yield.
func sampleCPU() (cpuSample, error) {
	fs, err := procfs.NewDefaultFS()
	if err != nil {
		return cpuSample{}, fmt.Errorf("open the process file system: %w", err)
	}
	stat, err := fs.Stat()
	if err != nil {
		return cpuSample{}, fmt.Errorf("read the CPU times: %w", err)
	}
	cpu := stat.CPUTotal
	spare := cpu.Idle + cpu.Iowait + cpu.Nice
	return cpuSample{time.Now(), spare, spare + cpu.User + cpu.System + cpu.IRQ + cpu.SoftIRQ + cpu.Steal}, nil
}

// cpuMeter keeps the samples of the last survival.Window, and the one before them.
type cpuMeter struct {
	samples []cpuSample
	// isUnreadable means that the failure to sample has been logged.
	isUnreadable bool
}

// add reports whether the machine has been saturated over a whole window that ends with the sample.
func (m *cpuMeter) add(latest cpuSample) bool {
	m.samples = append(m.samples, latest)
	for len(m.samples) > 1 && latest.at.Sub(m.samples[1].at) >= survival.Window {
		m.samples = m.samples[1:]
	}
	first := m.samples[0]
	coversWindow := latest.at.Sub(first.at) >= survival.Window
	return coversWindow && latest.spare-first.spare < leastSpare*(latest.total-first.total)
}

// isSaturated is false on a system that does not report its CPU times.
func (w *Watcher) isSaturated() bool {
	sample, err := sampleCPU()
	if err == nil {
		return w.cpu.add(sample)
	}
	if !w.cpu.isUnreadable {
		w.cpu.isUnreadable = true
		w.Log.Info("this machine's load is unknown, so it is never taken for saturated", "err", err)
	}
	return false
}
