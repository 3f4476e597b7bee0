package e2e

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/control"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/survival"
)

func TestACoveredRegionTakesOverDuringItsRejoin(t *testing.T) {
	// This test is not parallel, because its hand-back of all slots needs both cores.
	s := newSurvivor(t)
	s.restartWith(surviveFlags...)
	s.awaitProtected()
	l := s.pay(2)

	s.killRegion("east")
	s.awaitSoleOwner("west", l)
	credit := s.openAndCredit("acct-late")
	s.revive("east")
	s.killDuringRejoin("west", "east", survival.Out, func() bool { return s.recoveryOf("east").Step >= 3 })
	s.awaitSoleOwner("east", l)

	s.revive("west")
	s.killDuringRejoin("east", "west", survival.Joining, func() bool { return s.memberOf("west").State == survival.Joining })
	s.awaitSoleOwner("west", l)

	s.revive("east")
	s.await("both regions are current", func(r survival.Roster, _ *slot.Map) bool { return len(r.NotCurrent(s.names)) == 0 })
	l.stop()
	l.wg.Wait()
	l.ok["credit"] = credit
	s.finish(l)
}

// killDuringRejoin kills the last current region as soon as isDue, and requires that the returned one is then covered and in a state.
func (s survivor) killDuringRejoin(last, returned string, state survival.State, isDue func() bool) {
	s.t.Helper()
	for deadline := time.Now().Add(time.Minute); !isDue(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			s.t.Fatalf("the rejoin of %s has not advanced: %+v", returned, s.recoveryOf(returned))
		}
	}
	s.killRegion(last)
	if m := s.memberOf(returned); m.State != state || !m.Covered {
		s.t.Fatalf("%s is %+v, want it %s and covered: %+v", returned, m, state, s.recoveryOf(returned))
	}
}

func (s survivor) memberOf(region string) survival.Member {
	roster, _, err := s.arb.Roster(s.t.Context())
	noError(s.t, err)
	return roster.Regions[region]
}

func (s survivor) recoveryOf(region string) (report control.RecoveryReport) {
	row, err := s.arb.Get(s.t.Context(), "recovery", region)
	if noError(s.t, err); row.Value != nil {
		noError(s.t, json.Unmarshal(row.Value, &report))
	}
	return report
}
