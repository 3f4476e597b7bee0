package scenario

import (
	"context"
	"encoding/json"
	"fmt"
	"runtime"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lockstep-tx/lockstep/region/delay"
)

const (
	yardstickEvery = 100 * time.Millisecond
	// slowdownMax is the most that is put down to the host.
	slowdownMax = 2.0
)

// yardstick follows how fast the host's cores are while a scenario runs. Those of a virtual machine lose a third of their speed for
// many seconds when its neighbours are busy, and a load that saturates them loses as much, with no fault at all.
//
// It counts the processor time of one fixed piece of work, not the time on the wall: a product that spins, or waits, after a fault
// does not make that longer by keeping it from a core. The zero value is ready; safe for concurrent use.
type yardstick struct {
	mu      sync.Mutex
	samples []sample
}

// sample is what the work cost, at a time on the history's clock.
type sample struct {
	at   int64
	cost time.Duration
}

// follow takes samples until ctx ends; they cost about a hundredth of a core.
func (y *yardstick) follow(ctx context.Context, now func() int64) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	// Branches and calls, as in the product.
	text := []byte("[" + strings.Repeat(`{"account":"a","amount":12345},`, 4000) + "0]")
	for delay.Wait(ctx, yardstickEvery) {
		var from, to unix.Timespec
		err := unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &from)
		if json.Valid(text); err == nil {
			err = unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &to)
		}
		if err != nil {
			return fmt.Errorf("a thread's processor time: %w", err)
		}
		y.mu.Lock()
		y.samples = append(y.samples, sample{now(), time.Duration(to.Nano() - from.Nano())})
		y.mu.Unlock()
	}
	return nil
}

// cost is the mean of the samples between two times; 0 where there is none.
func (y *yardstick) cost(from, to int64) time.Duration {
	y.mu.Lock()
	defer y.mu.Unlock()
	var sum, n time.Duration
	for _, s := range y.samples {
		if s.at >= from && s.at < to {
			sum, n = sum+s.cost, n+1
		}
	}
	return sum / max(1, n)
}

// slowdown is how many times slower the cores were between two times than when the work cost so much: from 1, also where that is not
// known, to slowdownMax.
func (y *yardstick) slowdown(before time.Duration, from, to int64) float64 {
	if before == 0 {
		return 1
	}
	return min(slowdownMax, max(1, float64(y.cost(from, to))/float64(before)))
}
