package e2e

import (
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/survival"
)

func (s survivor) requireNoFailover() {
	s.t.Helper()
	seals, err := s.arb.AllSeals(s.t.Context())
	if err != nil {
		s.t.Fatal(err)
	}
	for n, all := range seals {
		for _, seal := range all {
			if seal.Forced {
				s.t.Fatalf("slot %d was failed over", n)
			}
		}
	}
}

func (s survivor) requireSlots(region string, want int) {
	s.t.Helper()
	owners, err := s.arb.Owners(s.t.Context())
	if err != nil {
		s.t.Fatal(err)
	}
	if got := activeSlots(owners)[region]; got != want {
		s.t.Fatalf("%s has %d slots, want %d", region, got, want)
	}
}

func TestADrainAndARollingRestartFailNoPayment(t *testing.T) {
	t.Parallel()
	s := newSurvivor(t)
	s.region(1, "not protected by --survive region", "drain", "east")
	s.restartWith(append([]string{"--drain-on-stop=2m"}, surviveFlags...)...)
	s.awaitProtected()
	l := s.pay(2)

	s.region(0, "nothing was written", "drain", "east", "--dry-run")
	s.region(0, "east is drained", "drain", "east", "--reason", "new disks")
	s.requireSlots("west", slot.Count)
	s.region(1, "no target that is current and not drained", "drain", "west")
	l.payMore(10)
	s.region(0, "east is current, and serves its slots", "return", "east")
	s.requireSlots("east", slot.Count/2)
	s.region(0, "east: new disks", "history")

	for i, region := range s.names { // West is stopped before east has rejoined.
		c := s.coord[region]
		c.signal(syscall.SIGTERM)
		eventually(t, 3*time.Minute, region+" has stopped", func() bool { return c.cmd.Process.Signal(syscall.Signal(0)) != nil })
		s.requireSlots(s.names[1-i], slot.Count)
		l.payMore(10)
		c.restart()
	}
	s.awaitProtected()
	s.requireNoFailover()
	l.end(time.Minute, nil)
}

func TestADrainedRegionThatHasStoodInKeepsItsOwnSlots(t *testing.T) {
	t.Parallel()
	s := newSurvivor(t)
	s.restartWith(surviveFlags...)
	s.awaitProtected()
	l := s.pay(2)
	s.region(1, "--although-it-answers", "failover", "--from", "east", "--to", "west", "--confirm-region", "east")
	s.region(2, "--wait must not be negative", "drain", "east", "--wait=-1s")
	s.region(0, "east is drained", "drain", "east")

	s.killRegion("west")
	s.awaitSoleOwner("east", l)
	s.region(0, "east is current, and serves its slots", "return", "east")
	s.revive("west")
	out := runCLI(t, 0, "west is current, and serves its slots", "region", "return", "west", "--context", s.file)
	if !strings.Contains(out, "slots left to hand back") {
		t.Errorf("the command does not follow the steps of the rejoin, so it would take a long one for a hang:\n%s", out)
	}
	s.requireSlots("east", slot.Count/2)
	s.finish(l)
}

func TestAnOperatorsFailoverIsCompleteWhileTheAutomationIsOff(t *testing.T) {
	t.Parallel()
	s := newSurvivor(t)
	s.restartWith(surviveFlags...)
	s.awaitProtected()
	l := s.pay(2)
	s.region(0, "ends the protection", "failover", "--from", "east", "--to", "west", "--slots", "0-3", "--although-it-answers", "--dry-run")
	s.region(0, "a region's loss needs region failover", "automation", "off")

	s.killRegion("east")
	s.awaitRounds("west", 2*survival.SilentFor)
	s.requireSlots("east", slot.Count/2)
	s.region(0, "no acknowledged commit is lost", "failover", "--from", "east", "--to", "west", "--confirm-region", "east")
	s.requireSlots("west", slot.Count)
	l.payMore(30)
	if roster, _, err := s.arb.Roster(t.Context()); err != nil || roster.Phase != survival.On || !roster.Regions["east"].Covered {
		t.Fatalf("the roster is %+v, %v; want east covered", roster, err)
	}

	s.revive("east")
	s.region(0, "the automation is on", "automation", "on")
	s.awaitProtected()
	s.finish(l)
}

// awaitRounds returns when a region's watcher has had the rounds of some time.
func (s survivor) awaitRounds(region string, of time.Duration) {
	s.t.Helper()
	for began, beats := time.Now(), map[uint64]bool{}; len(beats) < int(of/time.Second) || time.Since(began) < of; time.Sleep(time.Second) {
		reports, err := s.arb.Reports(s.t.Context(), nil)
		if err != nil || time.Since(began) > time.Minute {
			s.t.Fatalf("%s has reported %d times: %v", region, len(beats), err)
		}
		for _, r := range reports {
			if r.Region == region && !r.Stopping {
				beats[r.Beat] = true
			}
		}
	}
}

func TestAnIntermittentRegionLosesItsSlotsAndReplacesABrokenSurvivor(t *testing.T) {
	t.Parallel()
	s := newSurvivor(t)
	s.restartWith("--survive=region", "--failback-after=1s")
	s.awaitProtected()
	l := s.pay(2)

	// No single stall is long enough for a failover.
	s.await("east is put out", func(r survival.Roster, _ *slot.Map) bool {
		if r.IsOut("east") {
			if why := r.Regions["east"].Why; !strings.Contains(why, "participant") {
				t.Errorf("east was put out because %s", why)
			}
			return true
		}
		s.purse["east"].signal(syscall.SIGSTOP)
		time.Sleep(survival.MoveCost * 3 / 5)
		s.purse["east"].signal(syscall.SIGCONT)
		time.Sleep(time.Second)
		return false
	})
	s.awaitSoleOwner("west", l)
	s.awaitOutput("region history", true, "record east: it is out")

	s.purse["west"].kill()
	s.awaitSoleOwner("east", l)
	s.purse["west"] = startChild(t, s.purse["west"].log, s.purse["west"].cmd.Path, s.purse["west"].cmd.Args[1:]...)
	s.region(0, "west is current, and serves its slots", "return", "west")
	s.finish(l)
}

func TestTheTargetCompletesAnAutomaticMoveWhoseDriverHasDied(t *testing.T) {
	t.Parallel()
	s := newSurvivor(t)
	s.restartWith(surviveFlags...)
	s.awaitProtected()
	l := s.pay(1)

	// With this reason, the command stands in for a coordinator that drives an automatic move.
	const half = movingSlots / 4
	driver := s.tool(s.move("handover", "east", "west", "--batch", strconv.Itoa(half), "--pause", "10s", "--why=--survive region: a test")...)
	s.await("the first batch has moved", func(_ survival.Roster, owners *slot.Map) bool { return activeSlots(owners)["west"] > slot.Count/2 })
	driver.kill()
	s.requireSlots("west", slot.Count/2+half)

	s.await("the second batch has moved", func(_ survival.Roster, owners *slot.Map) bool {
		return activeSlots(owners)["west"] == slot.Count/2+2*half
	})
	s.awaitOutput("region status", true, "survives a region: yes")
	s.requireNoFailover()
	l.end(time.Minute, nil)
}
