//go:build !cgo

package timerslack

import (
	"runtime"
	"sync"
	"syscall"
	"testing"
	"time"
)

func TestRelaxReachesThreadsThatAlreadyRun(t *testing.T) {
	var started, threads sync.WaitGroup
	relaxed := make(chan struct{})
	for range 4 {
		started.Add(1)
		threads.Go(func() {
			runtime.LockOSThread()
			defer runtime.UnlockOSThread()
			started.Done()
			<-relaxed
			slack, _, errno := syscall.Syscall(syscall.SYS_PRCTL, syscall.PR_GET_TIMERSLACK, 0, 0)
			if errno != 0 || time.Duration(slack) != time.Millisecond {
				t.Errorf("a thread's slack is %v (errno %d)", time.Duration(slack), errno)
			}
		})
	}
	started.Wait()
	if err := Relax(); err != nil {
		t.Error(err)
	}
	close(relaxed)
	threads.Wait()
}
