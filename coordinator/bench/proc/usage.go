package proc

import (
	"cmp"
	"fmt"
	"time"

	"github.com/prometheus/procfs"
)

// ticksPerSecond is USER_HZ, the unit of the times in /proc/PID/stat: 100 on every Linux that Go runs on.
const ticksPerSecond = 100

// Usage is what a process has consumed since it started.
type Usage struct {
	CPU          time.Duration // user and system time, to 10 ms
	WrittenBytes int64         // bytes it caused to be written to storage (write_bytes of /proc/PID/io)
}

// Sub returns what was consumed between old and u.
func (u Usage) Sub(old Usage) Usage {
	return Usage{CPU: u.CPU - old.CPU, WrittenBytes: u.WrittenBytes - old.WrittenBytes}
}

// Add returns the sum of both.
func (u Usage) Add(v Usage) Usage {
	return Usage{CPU: u.CPU + v.CPU, WrittenBytes: u.WrittenBytes + v.WrittenBytes}
}

// ReadUsage reads the usage of one process, its children not included.
func ReadUsage(pid int) (Usage, error) {
	own, _, err := readUsage(pid)
	return own, err
}

// readUsage also returns the CPU time of the children that the process has waited for.
func readUsage(pid int) (own Usage, children time.Duration, _ error) {
	p, err := procfs.NewProc(pid)
	if err != nil {
		return Usage{}, 0, err
	}
	stat, statErr := p.Stat()
	io, err := p.IO()
	return Usage{CPU: ticks(int(stat.UTime + stat.STime)), WrittenBytes: int64(io.WriteBytes)}, ticks(stat.CUTime + stat.CSTime), cmp.Or(statErr, err)
}

// ReadTreeUsage reads the usage of a process, its living descendants and those it has already waited for (their times
// are in its cutime and cstime, their bytes in its io accounting), so that a difference of two readings is right even
// while a database server starts and ends its workers.
func ReadTreeUsage(pid int) (Usage, error) {
	children := map[int][]int{}
	all, err := procfs.AllProcs()
	if err != nil {
		return Usage{}, err
	}
	for _, p := range all {
		if stat, err := p.Stat(); err == nil { // Otherwise it has ended.
			children[stat.PPID] = append(children[stat.PPID], p.PID)
		}
	}
	var sum func(pid int) (Usage, error)
	sum = func(pid int) (Usage, error) {
		u, ended, err := readUsage(pid)
		if err != nil {
			return Usage{}, err
		}
		u.CPU += ended
		for _, c := range children[pid] {
			if cu, err := sum(c); err == nil { // a child may just have ended; then its parent has its figures
				u = u.Add(cu)
			}
		}
		return u, nil
	}
	return sum(pid)
}

// PeakRSSBytes returns the largest resident set the process ever had (VmHWM).
func PeakRSSBytes(pid int) (int64, error) {
	p, err := procfs.NewProc(pid)
	if err != nil {
		return 0, err
	}
	status, err := p.NewStatus()
	if err == nil && status.VmHWM == 0 {
		return 0, fmt.Errorf("no VmHWM in /proc/%d/status", pid)
	}
	return int64(status.VmHWM), err
}

func ticks(n int) time.Duration { return time.Duration(n) * time.Second / ticksPerSecond }
