package timerslack

import (
	"fmt"
	"syscall"
	"time"
)

func init() { setTimerSlack = setSlackOfAllThreads }

func setSlackOfAllThreads() error {
	_, _, errno := syscall.AllThreadsSyscall(syscall.SYS_PRCTL, syscall.PR_SET_TIMERSLACK, uintptr(time.Millisecond), 0)
	if errno != 0 && errno != syscall.ENOTSUP {
		return fmt.Errorf("set the timer slack: %w", errno)
	}
	return nil
}
