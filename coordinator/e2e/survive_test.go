package e2e

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/services"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/survival"
	"github.com/lockstep-tx/lockstep/region/topology"
)

var surviveFlags = []string{"--survive=region", "--failback-after=1s", "--arbiter-budget-mib=16"}

// survivor is a deployment whose tests run no command that changes anything. East has the arbiter's first member.
type survivor struct {
	*deployment
	arb *arbiter.Arbiter
}

func newSurvivor(t *testing.T) survivor { return survivorOf(t, newDeployment(t)) }

func survivorOf(t *testing.T, d *deployment) survivor {
	d.balancer = append(d.balancer, d.coord["west"].client(), d.coord["east"].client())
	t.Cleanup(func() {
		for region, wallet := range d.purse {
			if t.Failed() {
				t.Logf("the wallet in %s: %v\n%.3000s", region, wallet.cmd.ProcessState, wallet.text())
			}
		}
	})
	file, err := topology.Load(d.file)
	if err != nil {
		t.Fatal(err)
	}
	connection, err := services.Arbiter(t.Context(), file) // This client avoids a frozen member.
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := connection.Close(); err != nil && !errors.Is(err, context.Canceled) {
			t.Error(err)
		}
	})
	return survivor{d, arbiter.New(connection, slog.New(slog.DiscardHandler))}
}

// restartWith replaces the flags of the mode in a rolling restart.
func (s survivor) restartWith(flags ...string) {
	for _, region := range s.names {
		c := s.coord[region]
		c.signal(syscall.SIGTERM)
		eventually(s.t, time.Minute, "the coordinator has stopped", func() bool { return c.cmd.Process.Signal(syscall.Signal(0)) != nil })
		c.args = append(slices.DeleteFunc(c.args, func(arg string) bool { return slices.Contains(surviveFlags, arg) }), flags...)
		c.restart()
	}
}

func (s survivor) await(what string, holds func(survival.Roster, *slot.Map) bool) {
	s.t.Helper()
	began := time.Now()
	eventually(s.t, 3*time.Minute, what, func() bool {
		time.Sleep(250 * time.Millisecond)
		ctx, cancel := context.WithTimeout(s.t.Context(), 3*time.Second)
		defer cancel()
		roster, _, rosterErr := s.arb.Roster(ctx)
		owners, err := s.arb.Owners(ctx)
		return rosterErr == nil && err == nil && holds(roster, owners)
	})
	s.t.Logf("%s after %v", what, time.Since(began).Round(100*time.Millisecond))
}

func activeSlots(owners *slot.Map) map[string]int {
	counts := map[string]int{}
	for _, o := range owners {
		if o.Status == slot.Active {
			counts[o.Region]++
		}
	}
	return counts
}

func (s survivor) awaitProtected() {
	s.t.Helper()
	s.awaitProtectedWith(func(string) int { return slot.Count / 2 })
}

func (s survivor) awaitProtectedWith(slotsOf func(region string) int) {
	s.t.Helper()
	s.awaitCurrentWith(slotsOf)
	s.awaitOutput("region status", true, "survives a region: yes")
}

func (s survivor) awaitCurrentWith(slotsOf func(region string) int) {
	s.t.Helper()
	s.await("both regions are current and have their slots", func(r survival.Roster, owners *slot.Map) bool {
		active := activeSlots(owners)
		return !slices.ContainsFunc(s.names, func(name string) bool {
			return r.Regions[name].State != survival.Current || r.Regions[name].Displaced || active[name] != slotsOf(name)
		})
	})
}

func (s survivor) awaitSoleOwner(region string, l *load) {
	s.t.Helper()
	s.await(region+" has all slots", func(_ survival.Roster, owners *slot.Map) bool {
		active := activeSlots(owners)
		return active[region] == slot.Count
	})
	before := l.count()
	eventually(s.t, time.Minute, "payments continue", func() bool { return l.count() > before+30 })
}

// finish allows the aborts of a failover, but no request without a final answer.
func (s survivor) finish(l *load) {
	s.t.Helper()
	l.stop()
	l.wg.Wait()
	l.failed = slices.DeleteFunc(l.failed, func(answer string) bool { return strings.Contains(answer, "its region was lost before it was decided") })
	l.end(time.Minute, nil)
}

// ask sends a GET if the body is empty.
func (s survivor) ask(address, body string) (int, string) {
	s.t.Helper()
	method := http.MethodPost
	if body == "" {
		method = http.MethodGet
	}
	request, err := http.NewRequestWithContext(s.t.Context(), method, "http://"+address, strings.NewReader(body))
	if err != nil {
		s.t.Fatal(err)
	}
	request.Header.Set("Content-Type", "application/json")
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		s.t.Fatal(err)
	}
	text, err := io.ReadAll(response.Body)
	if closeErr := response.Body.Close(); err != nil || closeErr != nil {
		s.t.Fatal(err, closeErr)
	}
	return response.StatusCode, string(text)
}

func (s survivor) eastGid(name string) string {
	return "{" + s.accounts.staying[0] + "}" + name
}

// dtm sends a request for a gid of east's slots.
func (s survivor) dtm(region, method, mode, fields, want string) {
	s.t.Helper()
	body := fmt.Sprintf(`{"gid":%q,"trans_type":%q,%s}`, s.eastGid(mode), mode, fields)
	if status, text := s.ask(s.coord[region].addr.HTTP+"/api/dtmsvr/"+method, body); !strings.Contains(text, want) {
		s.t.Fatalf("%s %s: %d %s, want %q", method, body, status, text, want)
	}
}

func TestEachRegionDiesInTurnAndNobodyActs(t *testing.T) {
	t.Parallel()
	s := newSurvivor(t)
	l := s.pay(2)
	journalIsClosed := s.guardEastsJournal()
	checkLongSaga := s.beginLongSaga()
	s.restartWith(surviveFlags...)
	s.awaitProtected()

	apps := s.openDTMApps()
	journalIsClosed.Store(true) // West must learn of the transfers from the arbiter alone.
	s.broker["east"].kill()
	for _, app := range apps {
		app.beginTransfers()
	}
	checkWorkflow := apps[0].beginWorkflow()
	s.killRegion("east")
	s.members[0].kill()
	s.awaitSoleOwner("west", l)
	for _, app := range apps {
		app.checkFailover()
	}
	checkWorkflow()

	s.members[0] = startChild(t, s.members[0].log, s.members[0].cmd.Path, s.members[0].cmd.Args[1:]...)
	journalIsClosed.Store(false)
	s.revive("east")
	s.awaitProtected()
	s.finish(l)
	for _, app := range apps {
		app.checkTransfers("east")
	}

	l = s.payMore(l, "b")
	s.killRegion("west")
	s.awaitSoleOwner("east", l)
	s.wipe("west")
	s.revive("west")
	s.awaitProtected()
	checkLongSaga()

	s.restartWith()
	s.await("the mode has ended", func(r survival.Roster, owners *slot.Map) bool {
		return r.Phase == survival.Off && !survival.AnyStrict(owners)
	})
	s.finish(l)
}

// payMore starts a load whose check also counts the payments of an earlier one.
func (s survivor) payMore(earlier *load, prefix string) *load {
	l := s.payAs(prefix, 2)
	l.mu.Lock()
	defer l.mu.Unlock()
	for gid, effect := range earlier.ok {
		l.ok[gid] = effect
	}
	return l
}
