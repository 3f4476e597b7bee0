// Package truth checks that status does not stay green while clients fail.
package truth

import (
	"fmt"
	"time"
)

// Promise is the expectation that a Watcher checks.
const Promise = "status does not stay green while clients fail"

const (
	// namingLimit is the time in which status must name a fault that fails a tenth of the requests.
	namingLimit = 30 * time.Second
	// window is the time over which that share is taken. Several requests can time out in it.
	window = 10 * time.Second
	// fewestFailures in a window make a share.
	fewestFailures = 3
)

// Counts are the clients' requests so far. A refusal is an answer, so it is not among the Failed.
type Counts struct{ Sent, Failed int64 }

// failingSince reports whether a tenth of the requests since an earlier count have failed, and at least fewest of them.
func (c Counts) failingSince(earlier Counts, fewest int64) bool {
	failed := c.Failed - earlier.Failed
	return failed >= fewest && failed*10 >= c.Sent-earlier.Sent
}

// sample has the counts at a time, and the status if it was read just after that.
type sample struct {
	at time.Duration
	Counts
	green bool
	// problem is what status named. It is empty if status was green or was not read.
	problem string
}

// failing reports whether clients were failing in the window that ends with the last sample.
func failing(samples []sample) bool {
	last := samples[len(samples)-1]
	first := len(samples) - 1
	for first > 0 && last.at-samples[first].at < window {
		first--
	}
	return last.failingSince(samples[first].Counts, fewestFailures)
}

// greenSince returns the first of the latest samples in all of which status was green while clients were failing.
// A gap of more than a window ends them: the machine was stalled, and the product had no time to notice anything.
func greenSince(samples []sample) int {
	first := len(samples)
	for first > 0 && samples[first-1].green && failing(samples[:first]) &&
		(first == len(samples) || samples[first].at-samples[first-1].at <= window) {
		first--
	}
	return first
}

// judge returns an error if status has been green for namingLimit, up to the last sample, while clients were failing.
func judge(samples []sample) error {
	green := samples[greenSince(samples):]
	if len(green) < 2 {
		return nil
	}
	first, previous, last := green[0], green[len(green)-2], green[len(green)-1]
	// The window trails a fault that has ended, so the latest requests must fail too.
	if last.at-first.at < namingLimit || !last.failingSince(previous.Counts, 1) {
		return nil
	}
	return fmt.Errorf("%d of %d requests failed in %v, and none of %d readings of status had a critical issue",
		last.Failed-first.Failed, last.Sent-first.Sent, (last.at - first.at).Round(time.Second), len(green))
}
