package paths

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

var westToEast = Key{Transactions, "west", "east", ""}

func problems(t *Tracker) (all []string) {
	for _, path := range t.Paths() {
		if problem := path.Problem(Linger); problem != "" {
			all = append(all, path.String()+": "+problem)
		}
	}
	return all
}

func TestATenthThatFailsIsNamedUntilItEnds(t *testing.T) {
	for _, c := range []struct {
		perSecond, failsOneIn int
		named                 bool
	}{{1, 10, true}, {40, 10, true}, {40, 1, true}, {40, 100, false}} {
		synctest.Test(t, func(t *testing.T) {
			var tracker Tracker
			pay := func(seconds, failsOneIn int, check func(second int)) {
				for n := 1; n <= seconds*c.perSecond; n++ {
					time.Sleep(time.Second / time.Duration(c.perSecond))
					if n%failsOneIn == 0 {
						tracker.Failed(westToEast, "no route")
					} else {
						tracker.Succeeded(westToEast)
					}
					check(n / c.perSecond)
				}
			}
			pay(60, 1e9, func(int) {})
			pay(90, c.failsOneIn, func(second int) {
				if found := problems(&tracker); second >= 25 && (len(found) == 1) != c.named {
					t.Fatalf("%+v, after %d s: %q", c, second, found)
				}
			})
			pay(30, 1e9, func(int) {})
			if found := problems(&tracker); len(found) > 0 {
				t.Errorf("%+v, after its end: %q", c, found)
			}
		})
	}
}

func TestWhichRequestsCountAsFailures(t *testing.T) {
	execute := engine.Request{Event: txn.Execute{}, Want: engine.WantSettled}
	for name, c := range map[string]struct {
		req    engine.Request
		took   time.Duration
		err    error
		failed bool
	}{
		"a business refusal":           {execute, 0, &txn.Error{Code: txn.CodePhase}, false},
		"a timeout that ends in doubt": {execute, 2 * time.Second, &txn.Error{Code: txn.CodeInDoubt}, true},
		"no holder":                    {execute, 0, engine.ErrUnavailable, true},
		"overload":                     {execute, 0, &engine.OverloadedError{}, true},
		"a stall":                      {execute, 2 * time.Second, engine.ErrWaitOver, true},
		"a client that hardly waits":   {execute, time.Millisecond, context.DeadlineExceeded, false},
		"a deadline in the commit":     {engine.Request{Event: txn.Submit{}, Want: engine.WantDecided}, time.Second / 5, context.DeadlineExceeded, true},
		"a deadline in a registration": {engine.Request{Event: txn.Register{}, Want: engine.WantAccepted}, time.Second / 5, context.Canceled, true},
		"a short wait for a begin":     {execute, time.Second / 5, context.DeadlineExceeded, false},
		"a long poll":                  {engine.Request{Want: engine.WantDecided}, time.Minute, engine.ErrWaitOver, false},
		"a read that gets no answer":   {engine.Request{Want: engine.WantAccepted}, 2 * time.Second, context.DeadlineExceeded, true},
		"a wait for a long saga's end": {engine.Request{Event: txn.Submit{}, Want: engine.WantFinished}, time.Minute, engine.ErrWaitOver, false},
	} {
		tracker := &Tracker{}
		if got := tracker.Request(westToEast, c.req, c.took, c.err); got != c.failed || tracker.hasFailures(westToEast) != c.failed {
			t.Errorf("%s counts as failed: %v", name, got)
		}
	}
}

func TestProbesFindABrokenDirectionAndCountClients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var owners slot.Map
		for n := range owners {
			owners[n] = slot.Owner{Region: []string{"east", "west"}[n%2], Status: slot.Active}
		}
		table := registry.NewTable([]registry.Participant{{Name: "payments", Endpoints: map[string]string{"east": "http://east", "west": "http://west"}}})
		var broken atomic.Bool
		counts := ClientCounts{Process: "one", AgeMillis: time.Hour.Milliseconds(), Failed: 1000, Error: "no coordinator"}
		p := &Prober{Tracker: &Tracker{}, Region: "west", Owners: func() *slot.Map { return &owners }, Table: func() *registry.Table { return table },
			Read: func(ctx context.Context, n int) error {
				if broken.Load() && owners[n].Region == "east" {
					<-ctx.Done()
				}
				return ctx.Err()
			},
			Participant: func(_ context.Context, _ *registry.Participant, region string) (Health, error) {
				if region == "east" {
					return Health{}, map[bool]error{true: errors.New("refused")}[broken.Load()]
				}
				if broken.Load() {
					counts.Failed += 3
				}
				now := counts
				return Health{Clients: &now}, nil
			}}
		go p.Run(t.Context())
		for _, step := range []struct {
			broken bool
			want   []string
		}{{false, nil}, {true, []string{"calls from west to participant payments in east", "from west in the slots of east", "clients to payments in west"}}, {false, nil}} {
			broken.Store(step.broken)
			time.Sleep(25 * time.Second)
			found := problems(p.Tracker)
			if len(found) != len(step.want) {
				t.Fatalf("broken is %v: %q", step.broken, found)
			}
			for i, want := range step.want {
				if !strings.Contains(found[i], want) {
					t.Errorf("%q lacks %q", found[i], want)
				}
			}
		}
	})
}

func TestAProbeReportsTheCertificateAlsoIfItHasExpired(t *testing.T) {
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if _, err := fmt.Fprint(w, "{}"); err != nil {
			t.Error(err)
		}
	}))
	defer server.Close()
	notAfter := server.Certificate().NotAfter
	for _, now := range []time.Time{notAfter.Add(-time.Hour), notAfter.Add(time.Hour)} {
		config := &tls.Config{RootCAs: server.Client().Transport.(*http.Transport).TLSClientConfig.RootCAs, Time: func() time.Time { return now }}
		health, err := ProbeParticipant(t.Context(), &http.Client{Transport: &http.Transport{TLSClientConfig: config, DisableKeepAlives: true}}, server.URL)
		if !health.CertificateExpiry.Equal(notAfter) || (err != nil) != now.After(notAfter) {
			t.Errorf("at %v: %v, %v", now, health.CertificateExpiry, err)
		}
		for _, endpoint := range []string{server.URL, strings.Replace(server.URL, "https", "grpcs", 1) + "/stock.Stock"} {
			health, err := ProbeCertificate(t.Context(), config, endpoint)
			if !health.CertificateExpiry.Equal(notAfter) || (err != nil) != now.After(notAfter) {
				t.Errorf("%s at %v: %v, %v", endpoint, now, health.CertificateExpiry, err)
			}
		}
	}
}

func TestOneUnreadyProcessBehindALoadBalancerStaysReported(t *testing.T) {
	var owners slot.Map
	owners[0] = slot.Owner{Region: "east", Status: slot.Active}
	table := registry.NewTable([]registry.Participant{{Name: "pay", Endpoints: map[string]string{"east": "http://pay"}}})
	var probes atomic.Int64
	unready := "no coordinator"
	p := &Prober{Tracker: &Tracker{}, Region: "east", Owners: func() *slot.Map { return &owners }, Table: func() *registry.Table { return table },
		Read: func(context.Context, int) error { return nil },
		Participant: func(context.Context, *registry.Participant, string) (Health, error) {
			if probes.Add(1)%3 == 1 {
				return Health{Clients: &ClientCounts{Process: "broken", Unready: unready}}, nil
			}
			return Health{Clients: &ClientCounts{Process: "sound"}}, nil
		}}
	reported := func() bool {
		p.round(t.Context(), false)
		return slices.ContainsFunc(p.Tracker.Paths(), func(path Path) bool { return path.Problem(Linger) != "" })
	}
	reported() // A failure counts once it has been repeated.
	for round := range 6 {
		if !reported() {
			t.Fatalf("round %d reports no problem", round)
		}
	}
	if unready = ""; reported() {
		t.Error("the problem outlasts its cause")
	}
}

func TestALongCauseKeepsItsEnd(t *testing.T) {
	tracker := &Tracker{}
	tracker.Failed(westToEast, "POST got 503: "+strings.Repeat("call the next layer: ", 50)+"connection refused")
	if got := tracker.Paths()[0].Error; !strings.HasPrefix(got, "POST got 503") || !strings.HasSuffix(got, "connection refused") || len([]rune(got)) != 300 {
		t.Errorf("the cause is %q", got)
	}
}

// silentTransport connects, and then lets the request time out.
type silentTransport struct{ connects bool }

func (s silentTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if s.connects {
		httptrace.ContextClientTrace(r.Context()).GotConn(httptrace.GotConnInfo{})
	}
	return nil, context.DeadlineExceeded
}

func TestAProbeThatTimesOutNamesTheDatabaseOnlyIfItConnected(t *testing.T) {
	for _, connects := range []bool{false, true} {
		_, err := ProbeParticipant(t.Context(), &http.Client{Transport: silentTransport{connects}}, "http://participant")
		if !errors.Is(err, context.DeadlineExceeded) || strings.Contains(err.Error(), "its database is stalled or too slow") != connects {
			t.Errorf("connects is %t: %v", connects, err)
		}
	}
}

func TestARegionWithoutSlotsReportsItsClients(t *testing.T) {
	var owners slot.Map
	owners[0] = slot.Owner{Region: "west", Status: slot.Active}
	table := registry.NewTable([]registry.Participant{{Name: "pay", Endpoints: map[string]string{"east": "http://pay"}}})
	p := &Prober{Tracker: &Tracker{}, Region: "east", Owners: func() *slot.Map { return &owners }, Table: func() *registry.Table { return table },
		Read: func(context.Context, int) error { return nil },
		Participant: func(context.Context, *registry.Participant, string) (Health, error) {
			return Health{Clients: &ClientCounts{Process: "one", Failed: 9, Error: "no coordinator"}}, errors.New("no call needs it")
		}}
	p.ProbeAll(t.Context())
	if found := problems(p.Tracker); len(found) != 1 || !strings.Contains(found[0], "clients to pay in east: 9 of 9") {
		t.Errorf("the problems are %q", found)
	}
}

func TestRequestsThatWaitForARecoveryAreNoFailuresAndHideNone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tracker := &Tracker{}
		owners := slot.Map{{Lost: 1}}
		prober, clients := &Prober{Tracker: tracker, Owners: func() *slot.Map { return &owners }}, Key{Clients, "west", "west", "pay"}
		for range 90 {
			tracker.Request(westToEast, engine.Request{Event: txn.Execute{}}, 0, &txn.Error{Code: txn.CodeInDoubt})
		}
		prober.note(clients, Health{Clients: &ClientCounts{Process: "one", Succeeded: 10, Waiting: 90}})
		all := tracker.Paths()
		if found := problems(tracker); len(found) > 0 || !strings.HasPrefix(all[0].Waits(), "90 of 90 ") || !strings.HasPrefix(all[1].Waits(), "90 of 100 ") {
			t.Errorf("the problems are %q, and the paths %+v", found, all)
		}
		if merged := Merge(all, all); merged[0].Waiting != 180 || merged[1].Waiting != 90 {
			t.Errorf("two coordinators have %+v", merged)
		}

		prober.note(clients, Health{Clients: &ClientCounts{Process: "one", Succeeded: 10, Waiting: 900, Failed: 2, Error: "no database"}})
		if found := problems(tracker); len(found) != 1 || !strings.Contains(found[0], "2 of 12 failed or stalled in the last 30s: no database") {
			t.Errorf("with two failures, the problems are %q", found)
		}

		time.Sleep(Linger)
		for _, path := range tracker.Paths() {
			if path.Waits() != "" {
				t.Errorf("after the recovery, %s: %s", path, path.Waits())
			}
		}
	})
}

func TestWaitsThatOutlastTheRecoveryAreFailures(t *testing.T) {
	owners := slot.Map{{Lost: 1}}
	prober := &Prober{Tracker: &Tracker{}, Owners: func() *slot.Map { return &owners }}
	counts := ClientCounts{Process: "one"}
	afterMoreWaits := func() []string {
		counts.Waiting += 5
		prober.note(Key{Clients, "west", "west", "pay"}, Health{Clients: &counts})
		return problems(prober.Tracker)
	}
	afterMoreWaits()
	owners[0].Lost = 0
	if found := afterMoreWaits(); len(found) > 0 {
		t.Errorf("the waits from just before the recovery: %q", found)
	}
	if found := afterMoreWaits(); len(found) != 1 || !strings.Contains(found[0], "although no region is recovering") {
		t.Errorf("later waits: %q", found)
	}
}

func TestWaitsOfUnknownAgeAreNotCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		prober, clients := &Prober{Tracker: &Tracker{}, Owners: func() *slot.Map { return &slot.Map{} }}, Key{Clients, "west", "west", "pay"}
		prober.note(clients, Health{Clients: &ClientCounts{Process: "one"}})
		time.Sleep(2 * Window) // A failover and its recovery fit between two probes.
		prober.note(clients, Health{Clients: &ClientCounts{Process: "one", Waiting: 90}})
		if found := problems(prober.Tracker); len(found) > 0 {
			t.Errorf("the problems are %q", found)
		}
	})
}
