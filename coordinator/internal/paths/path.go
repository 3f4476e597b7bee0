// Package paths follows what clients experience. It counts the work that succeeds, fails or stalls on each way through a
// deployment, whatever the cause, and probes the ways that have no traffic.
package paths

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// Route is the admin route at which a coordinator returns its paths. With the parameter probe it probes them first.
const Route = "/v1/region/paths"

// Kind says whose work a path carries. The values are part of the HTTP API.
type Kind string

// The kinds.
const (
	// Clients are the requests of a participant's own clients, as it reports them. Many fail before a transaction exists.
	Clients Kind = "clients"
	// Transactions are the requests that a region's coordinators take for the slots of a home region.
	Transactions Kind = "transactions"
	// Calls are their branch calls and reads at a participant in a home region.
	Calls Kind = "calls"
)

// Key names a path.
type Key struct {
	Kind Kind `json:"kind"`
	// Entry is the region that took the work, and Home the one that has its slot or account.
	Entry       string `json:"entry"`
	Home        string `json:"home"`
	Participant string `json:"participant,omitempty"`
}

func (k Key) String() string {
	switch k.Kind {
	case Clients:
		return fmt.Sprintf("requests of clients to %s in %s", k.Participant, k.Entry)
	case Transactions:
		return fmt.Sprintf("transactions from %s in the slots of %s", k.Entry, k.Home)
	}
	return fmt.Sprintf("calls from %s to participant %s in %s", k.Entry, k.Participant, k.Home)
}

// Window is the period whose outcomes count.
const Window = 30 * time.Second

const (
	// A path fails if at least failuresMin, and one in failsOneIn, of its outcomes are failures.
	failuresMin = 2
	failsOneIn  = 25
	// Linger is the least time for which a path counts as failing after its last failure.
	Linger = 10 * time.Second
)

// Path is the outcomes of one path in the last Window. A business refusal is a success, and a stall is a failure.
type Path struct {
	Key
	Succeeded int `json:"succeeded"`
	Failed    int `json:"failed"`
	// Waiting counts the requests that have no outcome until a failed region has recovered. They neither succeed nor fail.
	// It is 0 if no request has waited in the last Linger.
	Waiting int `json:"waiting,omitempty"`
	// FirstFailureMillis and LastFailureMillis are the ages of those failures. Error is that of the last one.
	FirstFailureMillis int64  `json:"first_failure_ms,omitempty"`
	LastFailureMillis  int64  `json:"last_failure_ms,omitempty"`
	Error              string `json:"error,omitempty"`
	// ProbeError is set while the path's probe fails.
	ProbeError string `json:"probe_error,omitempty"`
	// FailingMillis is for how long its work or its probe has failed without a recovery. It is 0 without a failure, and in older releases.
	FailingMillis int64 `json:"failing_ms,omitempty"`
}

// Problem returns "" if the path works. Failures have ended once none has come for linger, and for three times their usual gap.
func (p Path) Problem(linger time.Duration) string {
	if p.Failed >= failuresMin && p.Failed*failsOneIn >= p.Failed+p.Succeeded {
		usualGap := (p.FirstFailureMillis - p.LastFailureMillis) / int64(p.Failed-1)
		if p.LastFailureMillis < max(linger.Milliseconds(), 3*usualGap) {
			return fmt.Sprintf("%d of %d failed or stalled in the last %v: %s", p.Failed, p.Failed+p.Succeeded, Window, p.Error)
		}
	}
	if p.ProbeError != "" {
		return "the probe fails: " + p.ProbeError
	}
	return ""
}

// Waits returns "" unless requests have waited for a failed region.
func (p Path) Waits() string {
	if p.Waiting == 0 {
		return ""
	}
	return fmt.Sprintf("%d of %d in the last %v must wait until a failed region has recovered", p.Waiting, p.Waiting+p.Failed+p.Succeeded, Window)
}

// Merge combines the paths of two coordinators of one region.
func Merge(all, more []Path) []Path {
	all = slices.Clone(all)
	for _, p := range more {
		if i := slices.IndexFunc(all, func(other Path) bool { return other.Key == p.Key }); i >= 0 {
			all[i] = all[i].plus(p)
		} else {
			all = append(all, p)
		}
	}
	sortPaths(all)
	return all
}

func (p Path) plus(other Path) Path {
	if other.Failed > 0 && (p.Failed == 0 || other.LastFailureMillis < p.LastFailureMillis) {
		p.LastFailureMillis, p.Error = other.LastFailureMillis, other.Error
	}
	p.FirstFailureMillis = max(p.FirstFailureMillis, other.FirstFailureMillis)
	p.ProbeError = cmp.Or(p.ProbeError, other.ProbeError)
	p.FailingMillis = max(p.FailingMillis, other.FailingMillis)
	if p.Kind == Clients { // Both have heard of the same requests.
		p.Succeeded, p.Failed = max(p.Succeeded, other.Succeeded), max(p.Failed, other.Failed)
		p.Waiting = max(p.Waiting, other.Waiting)
		return p
	}
	p.Succeeded += other.Succeeded
	p.Failed += other.Failed
	p.Waiting += other.Waiting
	return p
}

// sortPaths puts the most specific kind first.
func sortPaths(all []Path) {
	order := []Kind{Calls, Transactions, Clients}
	slices.SortFunc(all, func(a, b Path) int {
		return cmp.Or(slices.Index(order, a.Kind)-slices.Index(order, b.Kind), cmp.Compare(a.Home, b.Home), cmp.Compare(a.Participant, b.Participant))
	})
}
