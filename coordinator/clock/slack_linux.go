package clock

import (
	"fmt"
	"syscall"
	"time"
)

// RelaxTimers lets the kernel fire this process's timers up to a millisecond late. Go's runtime otherwise wakes a thread every
// 20 microseconds during each burst of work. It is for a program's main function, and does nothing in a program with cgo.
func RelaxTimers() error {
	_, _, errno := syscall.AllThreadsSyscall(syscall.SYS_PRCTL, syscall.PR_SET_TIMERSLACK, uintptr(time.Millisecond), 0)
	if errno != 0 && errno != syscall.ENOTSUP {
		return fmt.Errorf("set the timer slack: %w", errno)
	}
	return nil
}
