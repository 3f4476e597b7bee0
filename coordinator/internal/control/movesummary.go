package control

import (
	"fmt"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/region/failover"
)

const (
	// slowPhase is how long a batch must wait in one phase before that phase is reported.
	slowPhase = 3 * time.Second
	// movedInterval is the least time between two counts of the moved slots.
	movedInterval = 5 * time.Second
)

// moveSummary reports a move of slots in a few lines. It omits the phases of a batch unless they are slow or end in a problem.
type moveSummary struct {
	// progress is never called concurrently, or after stop.
	progress func(string)

	mu sync.Mutex
	// phase is the current phase, until timer has reported it.
	phase     string
	timer     *time.Timer
	countedAt time.Time
}

func (m *moveSummary) step(s failover.Step) {
	m.mu.Lock()
	defer m.mu.Unlock()
	unreported := m.endPhase()
	switch {
	case s.Act == failover.Wait:
		m.phase = s.Why
		m.timer = time.AfterFunc(slowPhase, func() {
			m.mu.Lock()
			defer m.mu.Unlock()
			if m.phase == s.Why {
				m.progress(m.endPhase())
			}
		})
	case s.Why != failover.BatchArrived:
		if unreported != "" {
			m.progress(unreported)
		}
		m.progress(s.Why)
	case time.Since(m.countedAt) >= movedInterval:
		m.countedAt = time.Now()
		m.progress(fmt.Sprintf("moved %d of %d slots to %s", s.Run.Next, len(s.Run.Plan.Slots), s.Run.Plan.To))
	}
}

// endPhase returns the phase if it has not been reported. The caller holds mu.
func (m *moveSummary) endPhase() (unreported string) {
	if m.timer != nil {
		m.timer.Stop()
	}
	unreported, m.phase = m.phase, ""
	return unreported
}

func (m *moveSummary) stop() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.endPhase()
}
