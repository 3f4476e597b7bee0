package replicated_test

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/participanttest"
	"github.com/lockstep-tx/lockstep/participants/replicated"
	"github.com/lockstep-tx/lockstep/region/format"
)

func TestConformance(t *testing.T) {
	for name, create := range databases {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, create, true)
			s.open(1000)
			mux := http.NewServeMux()
			mux.Handle("/", s.handler)
			mux.HandleFunc("/balances", func(w http.ResponseWriter, _ *http.Request) {
				var c credits
				readErr := s.db.QueryRow("SELECT free, held, spent FROM credits").Scan(&c.Free, &c.Held, &c.Spent)
				_, err := fmt.Fprintf(w, `{"balances":{"free":%d,"held":%d,"spent":%d}}`, c.Free, c.Held, c.Spent)
				if err := errors.Join(readErr, err); err != nil {
					t.Error(err)
				}
			})
			server := httptest.NewServer(mux)
			defer server.Close()
			u := server.URL
			r, err := participanttest.Check(t.Context(), participanttest.Target{Try: u + "/spend/try", Confirm: u + "/spend/confirm", Cancel: u + "/spend/cancel",
				Payload: payload(1), Refused: payload(5000), StateURL: u + "/balances", RegionURL: u, Seed: "fixed", Timeout: time.Minute})
			must(t, err)
			if r.Count(participanttest.Fail)+r.Count(participanttest.NotChecked) > 0 {
				r.Write(t.Output())
				t.Fail()
			}
		})
	}
}

func TestHandoverCarriesHoldsAndUnreplicatedPostings(t *testing.T) {
	onEachDatabase(t, func(_ *testing.T, east, west *site) {
		west.open(9000) // The home's state must win.
		east.do("replicated", 1, "try", "confirm")
		west.do("replicated", 1, "apply")
		east.do("lagging", 2, "try", "confirm")
		east.do("open", 10, "try")
		east.do("overtakes", 20, "try")
		snapshot := east.release(200)
		east.want(997, 0, 3)
		west.do("overtakes", 20, "apply")
		west.adopt(202, "", snapshot)
		west.want(967, 10, 23)
		west.do("lagging", 2, "apply")
		west.do("open", 10, "try", "confirm")
		west.want(967, 0, 33)
		east.do("open", 10, "apply")
		east.adopt(301, "", west.release(300))
		east.want(967, 0, 33)
	})
}

func TestAdoptionRefusesWhatItCannotVerify(t *testing.T) {
	east, west := newSite(t, sqlite, true), newSite(t, sqlite, false)
	east.open(1000)
	west.open(1000)
	east.do("open", 10, "try")
	west.do("unknown-at-home", 5, "apply")
	snapshot := east.release(200)
	west.fails(slotPath("adopt", 202), strings.NewReplacer(`{"version":1`, `{"version":2`, `"checksum":`, `"unchecked":`).Replace(snapshot), "newer lockstep")
	west.want(995, 0, 5)
	west.adopt(202, "", snapshot) // blocks the account, not the slot
	wantError(t, west.call("new", 1, "try"), 425, "account_blocked")
	west.want(985, 10, 5)

	empty := newSite(t, sqlite, false)
	empty.adopt(202, "", snapshot)
	empty.want(990, 10, 0)
}

func TestFailoverCapCountsDebitsAndFollowsTheSlot(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, east, west *site) {
		west.open(1000)
		east.do("known", 500, "try")
		west.do("known", 500, "hold")
		west.adopt(202, "&forced=true&at_risk=limit&cap=100", "")
		west.do("a", 60, "try", "apply")
		west.do("b", 40, "try")
		wantError(t, west.call("c", 1, "try"), 409, "account_at_risk")
		west.want(400, 540, 60)

		east.ok("POST", "/lockstep/homes", fmt.Sprintf(`[{"slot":%d,"epoch":202}]`, annSlot))
		east.want(1000, 0, 0)
		east.adopt(301, "", west.release(300))
		wantError(t, east.call("d", 1, "try"), 409, "account_at_risk")
		east.do("b", 40, "cancel")
		east.do("e", 40, "try", "confirm")
		east.do("known", 500, "confirm")
		east.want(400, 0, 600)
	})
}

func TestRestartedRegionWaitsForACoordinator(t *testing.T) {
	s := newSite(t, sqlite, true)
	s.open(1000)
	clientTry := func(gid string) error {
		return s.p.Call(t.Context(), "/spend/try", &barrier.Call{TransType: "tcc", Gid: gid, BranchID: "01", Op: "try"}, payload(1))
	}
	must(t, clientTry("before"))
	s.start()
	s.do("replicated", 10, "apply")
	wantError(t, clientTry("early"), 421, "no coordinator has confirmed")
	s.do("early", 1, "cancel")
	must(t, clientTry("after"))
	s.want(988, 2, 10)
}

func TestConcurrentTriesNeverOverdraw(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, east, _ *site) {
		// Calls for other accounts share transactions with ann's, so MySQL takes some snapshots before her lock.
		var users []string
		for i := range 30 {
			other := fmt.Sprint("user", i)
			must(t, east.accounts.Open(t.Context(), other, credits{Free: 50}))
			users = append(users, other, ann)
		}
		var wg sync.WaitGroup
		for i, user := range users {
			wg.Go(func() {
				var err error
				for range 200 { // An unknown outcome is repeated.
					call := &barrier.Call{TransType: "tcc", Gid: fmt.Sprint("g", i), BranchID: "01", Op: "try"}
					err = east.p.Call(t.Context(), "/spend/try", call, fmt.Appendf(nil, `{"User":%q,"Amount":50}`, user))
					if err == nil || errors.Is(err, barrier.ErrRefused) {
						return
					}
				}
				t.Error(err)
			})
		}
		wg.Wait()
		east.want(0, 1000, 0)
	})
}

func TestLostHoldIsEndedOnce(t *testing.T) {
	s := newSite(t, sqlite, true)
	s.open(1000)
	for _, op := range []string{"confirm", "cancel", "apply"} {
		s.do(op, 10, "try")
		s.exec("DELETE FROM lockstep_entry WHERE gid = ?", op)
		s.fails("/lockstep/release", fmt.Sprintf(`[{"slot":%d,"epoch":200}]`, annSlot), "altered outside Lockstep")
		s.do(op, 10, op)
	}
	s.want(980, 0, 20)
}

func TestLostPostingsAreNotPostedTwice(t *testing.T) {
	s := newSite(t, sqlite, true)
	s.open(1000)
	payAndLose := func(gid string) {
		s.do(gid, 10, "try", "confirm")
		s.exec("DELETE FROM lockstep_entry WHERE gid = ?", gid)
		s.exec("DELETE FROM "+s.p.Barrier().Table()+" WHERE gid = ?", gid)
	}
	payAndLose("a")
	s.do("new", 1, "apply")
	payAndLose("b")
	s.do("a", 10, "apply")
	wantError(t, s.call("next", 5, "try"), 500, "altered outside Lockstep")
	s.do("b", 10, "apply")
	s.do("next", 5, "try")
	s.want(974, 5, 21)
}

func TestOpen(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, east, west *site) {
		east.do("g", 10, "try", "confirm")
		east.open(1000)
		wantError(t, east.accounts.Open(t.Context(), ann, credits{Free: 5}), 409, "already opened")
		wantError(t, east.accounts.Open(t.Context(), "", credits{}), 400, "account")
		east.want(990, 0, 10)
		east.exec("DELETE FROM credits")
		east.exec("DELETE FROM lockstep_account")
		wantError(t, east.accounts.Open(t.Context(), ann, credits{Free: 1000}), 500, "altered outside Lockstep")

		wantError(t, west.call("g", 10, "apply"), 500, "not open in this region")
		west.exec("INSERT INTO credits VALUES (?, 1000, 0, 0, '')", ann)
		wantError(t, west.accounts.Open(t.Context(), ann, credits{Free: 5}), 409, "already has a row")
		west.open(1000)
		west.do("g", 10, "apply")
		west.want(990, 0, 10)
	})
}

func TestMistakesAreNamed(t *testing.T) {
	s := newSite(t, sqlite, true)
	wantError(t, s.call("g", 1, "try"), 409, "not open")
	s.open(1000)
	wantError(t, s.call("g", -1, "try"), 400, "negative")
	wantError(t, s.call("g", 1, "confirm"), 422, "no hold")
	s.do("g", 1, "try")
	wantError(t, s.call("g", 2, "confirm"), 400, "differs from its try")

	leaky, unchecked := spend, spend
	leaky.Cancel, unchecked.Check = spend.Confirm, nil
	replicated.Handle(s.accounts, "leaky", leaky)
	replicated.Handle(s.accounts, "unchecked", unchecked)
	wantError(t, s.p.Call(t.Context(), "/leaky/try", s.identity("h", "try"), payload(1)), 500, "Cancel does not undo Try")
	wantError(t, s.p.Call(t.Context(), "/unchecked/try", s.identity("h", "try"), payload(1)), 400, "requires Check")

	s.release(200)
	misrouted := s.identity("h", "try")
	misrouted.Account = barrier.Fence{}
	wantError(t, s.p.Call(t.Context(), "/spend/try", misrouted, payload(1)), 400, "--account-field")
	s.want(1000, 0, 0)

	_, err := replicated.New(t.Context(), s.p, replicated.Table[credits]{})
	wantError(t, err, 500, "requires Read")
	_, err = replicated.New(t.Context(), s.p, s.table())
	wantError(t, err, 500, "already has accounts")
	s.exec("UPDATE lockstep_format SET version = 5 WHERE name = 'replicated'")
	another := branch.New(s.p.Barrier(), branch.Options{})
	defer another.Close()
	if _, err := replicated.New(t.Context(), another, s.table()); !errors.Is(err, format.ErrNewer) {
		t.Fatalf("a newer schema gives %v", err)
	}
}

func TestGuideQuotesTheExample(t *testing.T) {
	example, err := os.ReadFile("example/main.go")
	must(t, err)
	if n := strings.Count(string(example), "\n"); n > 120 {
		t.Errorf("the example has %d lines; the guide promises at most 120", n)
	}
	guide, err := os.ReadFile("../../docs/replicated-accounts.md")
	must(t, err)
	_, rest, found := strings.Cut(string(guide), "```go\n")
	if code, _, _ := strings.Cut(rest, "```"); !found || !strings.Contains(string(example), code) {
		t.Error("the guide's code is not in the example")
	}
}
