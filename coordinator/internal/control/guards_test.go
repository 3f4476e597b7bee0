package control

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/failover/recovery"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/topology"
)

// What a participant could do and says that it cannot is named: it is written with --force alone.
func TestWhatAParticipantCannotDoAnyMoreIsNamed(t *testing.T) {
	t.Parallel()
	all := registry.Capabilities{Fenced: true, Batch: true, Apply: true, Movable: true}
	for _, c := range []struct {
		had  *registry.Capabilities
		can  registry.Capabilities
		want string
	}{
		{nil, registry.Capabilities{}, ""},
		{&all, all, ""},
		{&registry.Capabilities{}, all, ""},
		{&all, registry.Capabilities{Fenced: true, Movable: true}, "keep copies (apply)"},
		{&all, registry.Capabilities{}, "keep copies (apply), move accounts, refuse old epochs (fenced)"},
	} {
		if got := lostCapabilities(c.had, &c.can); got != c.want {
			t.Errorf("%+v to %+v: %q, want %q", c.had, c.can, got, c.want)
		}
	}
}

// TestADeadRegionIsOneThatNobodyHears: two vantage points, and the way from here may be what is cut.
func TestADeadRegionIsOneThatNobodyHears(t *testing.T) {
	t.Parallel()
	const limit = time.Minute
	for name, c := range map[string]struct {
		s    Health
		here time.Duration
		dead bool
		why  string
	}{
		"nobody hears it":                  {Health{true, map[string]time.Duration{"west": 2 * limit, "north": limit}}, limit, true, ""},
		"it answers here":                  {Health{false, nil}, 0, false, "it answers here"},
		"not long enough":                  {Health{true, map[string]time.Duration{"west": 2 * limit}}, limit / 2, false, "unreachable from here for 30s"},
		"another region hears it":          {Health{true, map[string]time.Duration{"west": 2 * limit, "north": time.Second}}, limit, false, "region north got its heartbeat 1s ago"},
		"nobody else answers this process": {Health{true, map[string]time.Duration{"west": -1}}, limit, false, "this machine may be the isolated one"},
		"one of two does not answer":       {Health{true, map[string]time.Duration{"west": limit, "north": -1}}, limit, true, ""},
	} {
		if dead, why := c.s.Dead(c.here, limit); dead != c.dead || !strings.Contains(why, c.why) {
			t.Errorf("%s: %v, %q", name, dead, why)
		}
	}
}

// TestNothingFailsOverByItselfPastAGuard: each guard by itself stands in the way.
func TestNothingFailsOverByItselfPastAGuard(t *testing.T) {
	t.Parallel()
	good := func() autoGuards {
		return autoGuards{Voters: 3, Unreachable: []string{"east"}, LastForced: time.Now().Add(-time.Hour)}
	}
	g := good()
	if got := g.objections(30 * time.Minute); len(got) != 0 {
		t.Fatalf("%v", got)
	}
	for want, spoil := range map[string]func(*autoGuards){
		"no witness": func(g *autoGuards) { g.Voters = 2 }, "at most one may be down": func(g *autoGuards) { g.Unreachable = append(g.Unreachable, "north") },
		"must pass": func(g *autoGuards) { g.LastForced = time.Now().Add(-time.Minute) }, "is on its way": func(g *autoGuards) { g.Operation = "handover x is on its way" },
		"chains are stopped": func(g *autoGuards) { g.Stopped = 1 }, "findings of drift": func(g *autoGuards) { g.Findings = 2 }, "recovery is incomplete": func(g *autoGuards) { g.Recovering = 5 },
	} {
		g := good()
		spoil(&g)
		if got := g.objections(30 * time.Minute); len(got) != 1 || !strings.Contains(got[0], want) {
			t.Errorf("%s: %v", want, got)
		}
	}
}

func TestWaiversAreAudited(t *testing.T) {
	if got := withWaivers("T-1", []Check{{Name: "lag", Waived: true}, {Name: "region east", OK: true}}); got != "T-1 (waived: lag)" {
		t.Error(got)
	}
}

// A region's exposure is that of all its coordinators, each of which knows its own partitions alone.
func TestARegionIsWhatAllItsCoordinatorsSay(t *testing.T) {
	t.Parallel()
	serve := func(answer string) string {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path != "/v1/region/status" || answer == "" {
				http.Error(w, "it is starting", http.StatusServiceUnavailable)
				return
			}
			_, _ = io.WriteString(w, answer)
		}))
		t.Cleanup(s.Close)
		return s.URL
	}
	one := serve(`{"region":"east","open":3,"unpublished":2,"unacknowledged":{"west":5,"south":1},"held":10,"arbiter_ms":7}`)
	two := serve(`{"region":"east","open":4,"unpublished":1,"unacknowledged":{"west":6},"held":20,"arbiter_ms":8,"unpublishable":{"9":"broken","4":"broken too"}}`)
	file := &topology.File{Regions: map[string]topology.Region{
		"east": {Admin: []string{one, two}}, "west": {Admin: []string{serve(""), two}}, "south": {Admin: []string{serve("")}}, "north": {},
	}}
	s := &Service{File: file, Regions: adminclient.New(file, nil, "", 0)}
	v := s.deployment().region(t.Context(), "east")
	if v.State != "up" || v.Error != "" || v.Status.Open != 7 || v.Status.Unpublished != 3 || v.Status.Held != 30 ||
		v.Status.Unacknowledged["west"] != 11 || v.Status.Unacknowledged["south"] != 1 || v.Exposed() != 14 || v.Status.Unpublishable[4] != "broken too" || v.Status.ArbiterMillis != 7 {
		t.Errorf("%+v %+v", v, v.Status)
	}
	if v := s.deployment().region(t.Context(), "west"); v.State != "up 1/2" || !strings.Contains(v.Error, "it is starting") || v.Status == nil || v.Status.Open != 4 {
		t.Errorf("one of two: %+v %+v", v, v.Status)
	}
	for _, region := range []string{"south", "north"} {
		if v := s.deployment().region(t.Context(), region); v.State != "unreachable" || v.Error == "" || v.Status != nil {
			t.Errorf("%s: %+v", region, v)
		}
	}
}

// TestAConsentIsVoidWhenWhatIsExposedChanges: what is held, by whom, and how it stands belong to what was consented to; the order in
// which participants answer does not.
func TestAConsentIsVoidWhenWhatIsExposedChanges(t *testing.T) {
	t.Parallel()
	of := func(change func(*OpenBranch)) string {
		x := &Exposure{Tries: tries("order-7")}
		if change != nil {
			change(&x.Tries["order-7"][0])
		}
		return x.digest()
	}
	was := of(nil)
	for name, change := range map[string]func(*OpenBranch){
		"state": func(r *OpenBranch) { r.State = recovery.Confirmed }, "amount": func(r *OpenBranch) { r.Amount++ }, "currency": func(r *OpenBranch) { r.Currency = "EUR" },
		"account": func(r *OpenBranch) { r.Account = "carol" }, "side": func(r *OpenBranch) { r.Debit = false }, "branch": func(r *OpenBranch) { r.Branch = "03" },
		"participant": func(r *OpenBranch) { r.Participant = "points" }, "durability": func(r *OpenBranch) { r.Global = true },
	} {
		if of(change) == was {
			t.Errorf("another %s is the same exposure", name)
		}
	}
	x := &Exposure{Tries: tries("order-7")}
	list := x.Tries["order-7"]
	list[0], list[1] = list[1], list[0]
	if x.digest() != was {
		t.Error("another order of answers is another exposure")
	}
}

// tries is what a wallet holds for a transaction: 12.00 of alice's.
func tries(gid txn.Gid) map[txn.Gid][]OpenBranch {
	return map[txn.Gid][]OpenBranch{gid: {
		{Participant: "wallet", Gid: gid, Branch: "01", State: recovery.Tried, Account: "alice", Amount: 1200, Currency: "CNY", Debit: true},
		{Participant: "wallet", Gid: gid, Branch: "02", State: recovery.Tried, Account: "bob", Amount: 1200, Currency: "CNY"},
	}}
}
