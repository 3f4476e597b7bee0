//go:build !linux

package clock

// RelaxTimers has an effect only on Linux.
func RelaxTimers() error { return nil }
