package branch

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"
)

// This file tells coordinators about background work that keeps failing. No client waits for it, so no request would show that.

// jobGrace covers the failures that a restart or a handover causes.
const jobGrace = 10 * time.Second

// failingJobs has the jobs whose last run has failed, by name.
type failingJobs struct {
	mu     sync.Mutex
	byName map[string]jobFailure
}

type jobFailure struct {
	since time.Time
	cause error
}

// ReportJob notes the result of one run of a background job. Once every run has failed for ten seconds, lockstep region status
// names the job and its last error. A run with a nil error ends that.
func (p *Participant) ReportJob(name string, err error) {
	p.clients.start(nil)
	p.clients.jobs.note(name, err, time.Now())
}

// ReportJob is a Participant's.
func (s *Shards[T]) ReportJob(name string, err error) { s.template.ReportJob(name, err) }

func (j *failingJobs) note(name string, err error, now time.Time) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if err == nil {
		delete(j.byName, name)
		return
	}
	failure, known := j.byName[name]
	if !known {
		failure.since = now
	}
	failure.cause = err
	if j.byName == nil {
		j.byName = map[string]jobFailure{}
	}
	j.byName[name] = failure
}

// problem returns nil unless a job has been failing for jobGrace.
func (j *failingJobs) problem(now time.Time) (all error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(j.byName)) {
		if failure := j.byName[name]; now.Sub(failure.since) >= jobGrace {
			all = errors.Join(all, fmt.Errorf("%s has been failing for %v: %.300s", name, now.Sub(failure.since).Round(time.Second), failure.cause))
		}
	}
	return all
}
