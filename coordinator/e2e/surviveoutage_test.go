package e2e

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/reconcile"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/survival"
)

func (s survivor) signal(region string, sig syscall.Signal, members ...*child) {
	s.coord[region].signal(sig)
	for _, c := range slices.Concat(members, []*child{s.purse[region], s.broker[region]}) {
		c.signal(sig)
	}
}

func TestADeposedRegionIsPromotedOnlyWhileTheArbiterCoversIt(t *testing.T) {
	t.Parallel()
	s := newSurvivor(t)
	s.restartWith(surviveFlags...)
	s.awaitProtected()
	l := s.pay(2)
	s.signal("east", syscall.SIGSTOP, s.members[0])
	s.awaitSoleOwner("west", l)
	s.dtm("west", "prepare", "tcc", `"timeout_to_fail":600`, "SUCCESS")
	s.dtm("west", "submit", "tcc", `"wait_result":true`, "SUCCESS")
	credit := s.openAndCredit("acct-late")

	s.signal("west", syscall.SIGSTOP, s.members[1:]...)
	s.signal("east", syscall.SIGCONT)
	east := s.coord["east"].addr
	for _, address := range []string{east.Admin + "/region/ready", east.HTTP + "/api/dtmsvr/query?gid=" + url.QueryEscape(s.eastGid("tcc"))} {
		if status, text := s.ask(address, ""); status < 500 {
			t.Errorf("%s in the isolated region: %d %s", address, status, text)
		}
	}

	for _, member := range s.members {
		member.signal(syscall.SIGCONT)
	}
	s.awaitSoleOwner("east", l)
	promoted := time.Now()
	l.stop()
	l.wg.Wait()
	l.ok["credit"] = credit
	s.names = []string{"east"}
	s.finish(l)
	s.names = regionNames

	s.exceedBudget()
	s.await("west is no longer covered", func(r survival.Roster, _ *slot.Map) bool { return r.Regions["west"].Trimmed })
	s.awaitTrimmedAndVerified(promoted)
	if findings, err := reconcile.List(t.Context(), s.arb); err != nil || len(findings) > 0 {
		t.Errorf("the scans without west have found %+v, %v", findings, err)
	}
	s.signal("east", syscall.SIGSTOP)
	s.signal("west", syscall.SIGCONT)
	s.requireNotPromoted("west")
	s.signal("east", syscall.SIGCONT)
	s.awaitProtected()
	s.finish(l)
}

func (s survivor) awaitTrimmedAndVerified(upTo time.Time) {
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(time.Second) {
		decisions, decisionsErr := s.arb.AllDecisions(s.t.Context())
		scanned, err := reconcile.LoadNamedCheckpoint(s.t.Context(), s.arb, "server")
		if noError(s.t, cmp.Or(decisionsErr, err)); len(decisions) == 0 && scanned.VerifiedTo() > upTo.UnixMilli() {
			return
		}
		if time.Now().After(deadline) {
			status, err := s.lockstep("region", "status", "--context", s.file)
			s.t.Fatalf("decisions %v\nscanned to %d except %+v, want %d\n%s %v", decisions, scanned.To, scanned.Again, upTo.UnixMilli(), status, err)
		}
	}
}

func (s survivor) exceedBudget() {
	for i := range 17 {
		_, err := s.arb.Put(s.t.Context(), "ballast", arbiter.Row{Key: fmt.Sprint(i), Value: make([]byte, 1<<20)})
		noError(s.t, err)
	}
}

func (s survivor) requireNotPromoted(region string) {
	var firstBeat uint64
	var firstSeen time.Time
	s.await(region+" has watched the other's silence for twice the limit", func(r survival.Roster, owners *slot.Map) bool {
		if active := activeSlots(owners); active[region] > 0 || !r.IsOut(region) {
			s.t.Fatalf("the outdated region is promoted: %+v, %v", r, active)
		}
		reports, err := s.arb.Reports(s.t.Context(), nil)
		i := slices.IndexFunc(reports, func(r survival.Report) bool { return r.Region == region && !r.Stopping })
		if err != nil || i < 0 {
			return false
		}
		firstBeat, firstSeen = cmp.Or(firstBeat, reports[i].Beat), cmp.Or(firstSeen, time.Now())
		return reports[i].Beat > firstBeat+uint64(2*survival.SilentFor.Seconds()) && time.Since(firstSeen) > 2*survival.SilentFor
	})
}
