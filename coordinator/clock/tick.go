package clock

import "time"

// UntilTick returns the time until the wall clock next shows a multiple of period.
// Loops that wait this long wake together. For an idle process, waking up costs more than their work.
func UntilTick(period time.Duration) time.Duration {
	return period - time.Duration(time.Now().UnixNano())%period
}
