package survival

import "time"

// PingEvery is how often a coordinator pings each other region.
const PingEvery = 250 * time.Millisecond

const (
	// LeastPatience is the shortest time after which a region that has stopped answering is put out.
	LeastPatience = 2500 * time.Millisecond
	mostPatience  = 10 * time.Second
	// A gap between two answers raises the patience for gapsCountFor.
	gapsCountFor = time.Minute
)

// Pulse follows one region's answers to pings. The zero value is ready.
//
// It counts the observer's own ticks and not the elapsed time, so that a pause of the observer accuses nobody.
type Pulse struct {
	unanswered         time.Duration
	longestGap, gapAge time.Duration
}

// Tick must be called once in each PingEvery. hasAnswered says whether an answer has arrived since the previous call.
func (p *Pulse) Tick(hasAnswered bool) {
	if p.gapAge += PingEvery; p.gapAge > gapsCountFor {
		p.longestGap = 0
	}
	if !hasAnswered {
		p.unanswered += PingEvery
		return
	}
	// A longer gap was an outage, which says nothing about how busy the machines are.
	if p.unanswered >= p.longestGap && p.unanswered < p.Patience() {
		p.longestGap = p.unanswered
		p.gapAge = 0
	}
	p.unanswered = 0
}

// Patience returns how long the region may leave its pings unanswered. It is longer on machines that have been slow to answer.
func (p Pulse) Patience() time.Duration { return min(max(LeastPatience, 3*p.longestGap), mostPatience) }

// HasJustStopped is false again after a long time without answers. The link is then at fault, and only the reports show whether the region runs.
func (p Pulse) HasJustStopped() bool {
	return p.unanswered >= p.Patience() && p.unanswered <= 4*p.Patience()
}

// IsStopping reports whether HasJustStopped holds, or will soon.
func (p Pulse) IsStopping() bool {
	return p.unanswered >= p.Patience()/2 && p.unanswered <= 4*p.Patience()
}
