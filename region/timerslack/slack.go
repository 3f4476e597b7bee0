// Package timerslack lowers the CPU time of a lightly loaded process. It is not internal because both programs use it.
package timerslack

// setTimerSlack is nil except on Linux.
var setTimerSlack func() error

// Relax lets Linux fire this process's timers up to a millisecond late. Go's runtime otherwise wakes a thread every
// 20 microseconds during each burst of work. It is for a program's main function, and does nothing in a program with cgo.
func Relax() error {
	if setTimerSlack == nil {
		return nil
	}
	return setTimerSlack()
}
