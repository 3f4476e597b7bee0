package local

import (
	"errors"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/prometheus/procfs"
)

// This file treats a child and its descendants as one, because a team's command is often a script that starts the real service.

// signalGroup returns os.ErrProcessDone once the group has ended, because its id may then belong to another.
func (p *Process) signalGroup(sig syscall.Signal) error {
	select {
	case <-p.groupDone:
		return os.ErrProcessDone
	default:
	}
	if err := syscall.Kill(-p.PID, sig); !errors.Is(err, syscall.ESRCH) {
		return err
	}
	return os.ErrProcessDone
}

// awaitGroup returns once no process of a group runs.
func awaitGroup(group int) {
	for pause := time.Millisecond; groupRuns(group); pause = min(2*pause, 200*time.Millisecond) {
		time.Sleep(pause)
	}
}

func groupRuns(group int) bool {
	if syscall.Kill(-group, 0) != nil {
		return false
	}
	all, err := procfs.AllProcs()
	return err != nil || slices.ContainsFunc(all, func(p procfs.Proc) bool {
		stat, err := p.Stat()
		// A container's init may never reap an orphan. A zombie keeps its files open only while it has other threads.
		return err == nil && stat.PGRP == group && (stat.State != "Z" || stat.NumThreads > 1)
	})
}
