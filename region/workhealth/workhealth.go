// Package workhealth judges a database by the results of its real work. A probe can succeed while that work fails, as on a full disk.
//
// It is importable because the journal and the participant SDK share it; a participant's author does not need it.
package workhealth

import (
	"sync"
	"time"
)

const (
	// Failures count once there are fewestFailures of them over shortestFault, and they are at least one in failsOneIn of the results.
	fewestFailures = 3
	shortestFault  = 2 * time.Second
	failsOneIn     = 25
	// They have ended quietAfterSuccess after the last one if work has succeeded since, and otherwise after quietWithoutWork.
	quietAfterSuccess = 5 * time.Second
	quietWithoutWork  = 30 * time.Second
)

// Fault is a lasting failure.
type Fault struct {
	// Cause is the server's own message.
	Cause string `json:"cause"`
	// OfServer means that the whole server cannot write now, so a failover would help. Any other fault may concern only some statements or rows.
	OfServer bool `json:"of_server,omitempty"`
	// ForMillis is the time from its first failure to its last.
	ForMillis int64 `json:"for_ms"`
}

// Tracker follows one kind of work. The zero value is ready, and it is safe for concurrent use.
type Tracker struct {
	mu     sync.Mutex
	series series
}

// series is the results since the first of some failures that follow each other closely.
type series struct {
	latest            Fault
	first, last       time.Time
	lastOfServer      time.Time
	failed, succeeded int
	endsInSuccess     bool
}

// Note takes a result. It ignores an error that is not the server's, such as a refusal or a timeout.
func (t *Tracker) Note(err error) {
	fault, isServers := faultIn(err)
	if err != nil && !isServers {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if err == nil {
		t.series = t.series.afterSuccess(time.Now())
	} else {
		t.series = t.series.afterFailure(fault, time.Now())
	}
}

// Fault returns nil unless the work keeps failing.
func (t *Tracker) Fault() *Fault {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.series.fault(time.Now())
}

func (s series) hasEnded(now time.Time) bool {
	quiet := now.Sub(s.last)
	return quiet >= quietWithoutWork || s.endsInSuccess && quiet >= quietAfterSuccess
}

func (s series) afterSuccess(now time.Time) series {
	s.succeeded++
	s.endsInSuccess = true
	if isRare := s.succeeded > max(s.failed, fewestFailures)*failsOneIn; isRare || s.hasEnded(now) {
		return series{}
	}
	return s
}

func (s series) afterFailure(fault Fault, now time.Time) series {
	if s.hasEnded(now) {
		s = series{first: now}
	}
	s.failed++
	s.endsInSuccess = false
	s.last = now
	if fault.OfServer {
		s.lastOfServer = now
	}
	if fault.OfServer || now.Sub(s.lastOfServer) >= quietAfterSuccess { // A lesser error must not hide a full disk.
		s.latest = fault
	}
	return s
}

func (s series) fault(now time.Time) *Fault {
	lasted := s.last.Sub(s.first)
	if s.failed < fewestFailures || lasted < shortestFault || s.hasEnded(now) {
		return nil
	}
	s.latest.ForMillis = lasted.Milliseconds()
	s.latest.OfServer = s.latest.OfServer && now.Sub(s.lastOfServer) < quietAfterSuccess
	return &s.latest
}
