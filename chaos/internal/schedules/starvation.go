package schedules

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/prometheus/procfs"

	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
	"github.com/lockstep-tx/lockstep/chaos/internal/oracle"
)

// This file notices when the suite, or the machine that it shares with all regions, has too little CPU to judge the product.

const (
	wakeEvery = 100 * time.Millisecond
	// The suite is starved if it oversleeps once by longestOversleep, or in total by oversleptShare of the time.
	longestOversleep = 2 * time.Second
	oversleptShare   = 0.2
)

// wakeUps sums up how late a sleeping goroutine has woken.
type wakeUps struct {
	elapsed, overslept, longest time.Duration
}

func (w *wakeUps) add(slept time.Duration) {
	w.elapsed += slept
	w.overslept += slept - wakeEvery
	w.longest = max(w.longest, slept-wakeEvery)
}

// starvation describes it, or returns "".
func (w *wakeUps) starvation() string {
	if w.longest < longestOversleep && w.overslept.Seconds() <= oversleptShare*w.elapsed.Seconds() {
		return ""
	}
	return fmt.Sprintf("the suite was starved of CPU: it ran %.1f s late in %.0f s, and once by %.1f s", w.overslept.Seconds(), w.elapsed.Seconds(), w.longest.Seconds())
}

// watchStarvation measures until stop, which returns the starvation.
func watchStarvation(ctx context.Context) (stop func() string) {
	var w wakeUps
	end := startAll(ctx, []func(context.Context){func(ctx context.Context) {
		for before := time.Now(); bench.Sleep(ctx, wakeEvery) == nil; before = time.Now() {
			w.add(time.Since(before))
		}
	}})
	return func() string {
		end()
		return w.starvation()
	}
}

// leastIdle is the share of idle CPU time below which the regions, which share one machine, delay each other.
const leastIdle = 0.05

// cpuSample has the machine's CPU seconds at a time of the serviceLog.
type cpuSample struct {
	at          time.Duration
	idle, total float64
}

// cpuTimes returns the machine's idle and total CPU seconds.
func cpuTimes() (idle, total float64, _ error) {
	fs, err := procfs.NewDefaultFS()
	if err != nil {
		return 0, 0, fmt.Errorf("open the process file system: %w", err)
	}
	stat, err := fs.Stat()
	if err != nil {
		return 0, 0, fmt.Errorf("read the CPU times: %w", err)
	}
	cpu := stat.CPUTotal
	idle = cpu.Idle + cpu.Iowait
	return idle, idle + cpu.User + cpu.Nice + cpu.System + cpu.IRQ + cpu.SoftIRQ + cpu.Steal, nil
}

// cpuHistory is ordered by time.
type cpuHistory []cpuSample

// watchCPU samples each second until stop.
func watchCPU(ctx context.Context, now func() time.Duration) (stop func() (cpuHistory, error)) {
	var samples cpuHistory
	var err error
	end := startAll(ctx, []func(context.Context){func(ctx context.Context) {
		for err == nil && bench.Sleep(ctx, time.Second) == nil {
			sample := cpuSample{at: now()}
			sample.idle, sample.total, err = cpuTimes()
			samples = append(samples, sample)
		}
	}})
	return func() (cpuHistory, error) {
		end()
		if err != nil {
			return nil, fmt.Errorf("sample the machine's CPU time: %w", err)
		}
		return samples, nil
	}
}

// isSaturated reports whether the samples cover a period, and show almost no idle time in it.
func (h cpuHistory) isSaturated(from, until time.Duration) bool {
	first := slices.IndexFunc(h, func(s cpuSample) bool { return s.at > from }) - 1
	last := slices.IndexFunc(h, func(s cpuSample) bool { return s.at >= until })
	return first >= 0 && last >= 0 && h[last].idle-h[first].idle < leastIdle*(h[last].total-h[first].total)
}

// withoutStarved leaves out the late requests during whose wait the machine was saturated on average. A request that still waits always stays.
func (h cpuHistory) withoutStarved(requests []oracle.Request) []oracle.Request {
	return slices.DeleteFunc(slices.Clone(requests), func(r oracle.Request) bool {
		return r.Answered-r.Sent > timelyLimit && h.isSaturated(r.Sent, r.Answered)
	})
}
