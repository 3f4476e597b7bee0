package paths

import (
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/access"
	"github.com/lockstep-tx/lockstep/coordinator/internal/text"
)

const (
	windowSeconds = int64(Window / time.Second)
	// pathsMax bounds the memory for unregistered participants, which are named by their hosts.
	pathsMax = 200
	others   = "(others)"
)

// Tracker counts one coordinator's outcomes. The zero value is ready, and it is safe for concurrent use.
type Tracker struct {
	mu    sync.Mutex
	paths map[Key]*tally
}

type tally struct {
	seconds [windowSeconds]second
	// used is the time of the last outcome, waited that of the last waiting request, and probed that of the last probe.
	used, waited, probed time.Time
	lastError            string
	// committed is when a branch call last took effect.
	committed time.Time
	// probeFailures counts the probes that have failed in a row.
	probeFailures int
	probeError    string
	// probeFailedAt is the time of the first of those.
	probeFailedAt time.Time
	// failingSince and failedAt are the first and the last of the latest failures. succeededAt is the last success.
	failingSince, failedAt, succeededAt time.Time
}

// second has the outcomes of one Unix second.
type second struct {
	at int64
	outcomes
}

type outcomes struct {
	succeeded, failed, waiting int
	// timedOut is a part of failed.
	timedOut     int
	hasCommitted bool
}

// tallyOf needs t.mu.
func (t *Tracker) tallyOf(key Key) *tally {
	if t.paths[key] == nil && len(t.paths) >= pathsMax {
		t.forget(time.Now())
	}
	if t.paths[key] == nil && len(t.paths) >= pathsMax {
		key.Participant = others
	}
	if t.paths[key] == nil {
		if t.paths == nil {
			t.paths = map[Key]*tally{}
		}
		t.paths[key] = &tally{}
	}
	return t.paths[key]
}

// forget needs t.mu.
func (t *Tracker) forget(now time.Time) {
	for key, p := range t.paths {
		if now.Sub(p.used) > Window && now.Sub(p.probed) > 2*ProbeEvery {
			delete(t.paths, key)
		}
	}
}

// Succeeded counts a success.
func (t *Tracker) Succeeded(key Key) { t.add(key, outcomes{succeeded: 1}, "") }

// Failed counts a failure or a stall.
func (t *Tracker) Failed(key Key, cause string) { t.add(key, outcomes{failed: 1}, cause) }

func (t *Tracker) add(key Key, more outcomes, cause string) {
	now := time.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.tallyOf(key)
	s := &p.seconds[now.Unix()%windowSeconds]
	if s.at != now.Unix() {
		*s = second{at: now.Unix()}
	}
	s.succeeded += more.succeeded
	s.failed += more.failed
	s.timedOut += more.timedOut
	s.waiting += more.waiting
	p.used = now
	if more.hasCommitted {
		p.committed = now
	}
	if more.waiting > 0 {
		p.waited = now
	}
	if more.failed > 0 {
		p.noteFailure(cause, now)
	}
	if more.succeeded > 0 {
		p.succeededAt = now
	}
}

func (p *tally) noteFailure(cause string, now time.Time) {
	pause := now.Sub(p.failedAt)
	if hadRecovered := pause > Window || pause > Linger && p.succeededAt.After(p.failedAt); hadRecovered {
		p.failingSince = now
	}
	p.failedAt = now
	p.lastError = cause
}

// Progress summarizes the recent branch calls on a path.
type Progress struct {
	// HasCommitted means that a call has taken effect. A cancel does not count, because it may need no account.
	HasCommitted bool
	// Failed leaves out the calls that TimedOut.
	Succeeded, Failed, TimedOut int
}

// Progress sets HasCommitted only for a call after a time.
func (t *Tracker) Progress(key Key, since time.Time) Progress {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.paths[key]
	if p == nil {
		return Progress{}
	}
	recent, now := Progress{HasCommitted: p.committed.After(since)}, time.Now().Unix()
	for _, s := range p.seconds {
		if now-s.at < windowSeconds {
			recent.Succeeded += s.succeeded
			recent.Failed += s.failed - s.timedOut
			recent.TimedOut += s.timedOut
		}
	}
	return recent
}

// probed notes a probe's result. A failure is reported once it has been repeated, or at once if it is final.
func (t *Tracker) probed(key Key, err error, final bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.tallyOf(key)
	p.probed = time.Now()
	if err == nil {
		p.probeFailures, p.probeError = 0, ""
		return
	}
	if p.probeFailures++; p.probeFailures == 1 {
		p.probeFailedAt = p.probed
	}
	if p.probeFailures > 1 || final {
		p.probeError = err.Error()
	}
}

// needsProbe reports whether a path has no recent traffic, or a failed probe to follow up.
func (t *Tracker) needsProbe(key Key) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.paths[key]
	return p == nil || time.Since(p.used) > ProbeEvery || p.probeFailures > 0
}

// FailingMillis is Path.FailingMillis for one path.
func (t *Tracker) FailingMillis(key Key) int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	if p := t.paths[key]; p != nil {
		return p.path(key, time.Now()).FailingMillis
	}
	return 0
}

// hasFailures reports whether a path's last probe has failed, or any of its work in the last Window.
func (t *Tracker) hasFailures(key Key) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.paths[key]
	return p != nil && (p.probeFailures > 0 || p.path(key, time.Now()).Failed > 0)
}

// Paths returns the paths that had traffic or a probe recently. Viewers may read the errors.
func (t *Tracker) Paths() []Path {
	now := time.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	t.forget(now)
	all := make([]Path, 0, len(t.paths))
	for key, p := range t.paths {
		all = append(all, p.path(key, now))
	}
	sortPaths(all)
	return all
}

func (p *tally) path(key Key, now time.Time) Path {
	shown := func(cause string) string { return text.ShortenCause(access.MaskURLs(text.WithoutJSON(cause)), 300) }
	out := Path{Key: key, ProbeError: shown(p.probeError)}
	for age := windowSeconds - 1; age >= 0; age-- {
		s := p.seconds[(now.Unix()-age)%windowSeconds]
		if s.at != now.Unix()-age {
			continue
		}
		if s.failed > 0 {
			out.FirstFailureMillis = max(out.FirstFailureMillis, age*1000)
			out.LastFailureMillis = age * 1000
		}
		out.Succeeded += s.succeeded
		out.Failed += s.failed
		if now.Sub(p.waited) < Linger {
			out.Waiting += s.waiting
		}
	}
	if out.Failed > 0 {
		out.Error = shown(p.lastError)
		out.FailingMillis = max(1, p.failedAt.Sub(p.failingSince).Milliseconds())
	}
	if p.probeFailures > 0 {
		out.FailingMillis = max(1, out.FailingMillis, now.Sub(p.probeFailedAt).Milliseconds())
	}
	return out
}
