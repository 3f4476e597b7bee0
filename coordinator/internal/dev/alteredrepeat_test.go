package dev

import (
	"fmt"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/coordinator/bench/careless"
)

// transferRequest is what a client may change when it repeats a gid.
type transferRequest struct {
	service           int
	debitID, creditID string
	payer, payee      string
	debit, credit     int
}

func (q transferRequest) script(services []careless.Service, gid, style string) *careless.Script {
	service := services[q.service]
	both := []careless.Branch{service.Branch(q.debitID, service.Debit, q.payer, q.debit), service.Branch(q.creditID, service.Credit, q.payee, q.credit)}
	s := &careless.Script{Gid: gid, Style: style, Service: service, Calls: []careless.Call{{Verb: "execute", Gid: gid, Branches: both}}}
	if style != careless.StyleExecute {
		s.Calls = []careless.Call{{Verb: "begin", Gid: gid, Branches: both}, {Verb: "try", Gid: gid, Branches: both[:1]}, {Verb: "try", Gid: gid, Branches: both[1:]}, {Verb: "commit", Gid: gid}}
	}
	return s
}

var alterations = map[string]func(*transferRequest){
	"":                        func(*transferRequest) {},
	"another service":         func(q *transferRequest) { q.service = 1 - q.service },
	"another service and ids": func(q *transferRequest) { q.service, q.debitID, q.creditID = 1-q.service, "03", "04" },
	"other ids":               func(q *transferRequest) { q.debitID, q.creditID = "03", "04" },
	"another payee":           func(q *transferRequest) { q.payee = "kim" },
	"another payee and id":    func(q *transferRequest) { q.payee, q.creditID = "kim", "04" },
	"another amount":          func(q *transferRequest) { q.debit, q.credit = 9, 9 },
	"a larger credit":         func(q *transferRequest) { q.credit += 10 },
	"an overdraft":            func(q *transferRequest) { q.payer, q.debit = "eve", 2*careless.Opening },
}

func (r *carelessRun) sendAll(region string, scripts []*careless.Script, then func(*careless.Script)) {
	var clients errgroup.Group
	clients.SetLimit(24)
	for _, s := range scripts {
		clients.Go(func() error {
			r.SendCalls(r.t.Context(), region, s, s.Calls)
			then(s)
			return nil
		})
	}
	noError(r.t, clients.Wait())
}

// commitAndLoseEast has east commit while west's coordinator is down. West's services get their confirms, but no record arrives.
func (r *carelessRun) commitAndLoseEast(scripts []*careless.Script) {
	west := r.dev.region("west")
	west.Coordinators[0].Kill()
	r.sendAll("east", scripts, func(s *careless.Script) {
		if !s.IsAcknowledged {
			r.t.Errorf("%v: %s", s, s.Answers)
		}
	})
	// A commit may be acknowledged before its confirms have succeeded.
	r.Use("east")
	r.await("east has confirmed every branch", func() string {
		_, _, problem := r.outcomes()
		return problem
	})
	r.dev.region("east").Kill()
	west.Kill()
	noError(r.t, r.dev.launcher.StartRegion(r.t.Context(), west))
	r.loseEast()
}

func TestOneVersionOfAnAlteredRepeatIsPosted(t *testing.T) {
	t.Parallel()
	r := startCarelessRun(t, false)
	var repeats []*careless.Script
	for service := range r.Services {
		for _, accounts := range [][2]string{{"ann", "dan"}, {"eve", "dan"}, {"ann", "joe"}, {"eve", "joe"}} { // West is the home of eve and joe.
			for name, alter := range alterations {
				for _, style := range []string{careless.StyleExecute, careless.StyleBegin} {
					gid, amount := fmt.Sprintf("{bob}a%d", len(repeats)), 100+len(repeats)
					request := transferRequest{service, "01", "02", accounts[0], accounts[1], amount, amount}
					r.Scripts = append(r.Scripts, request.script(r.Services, gid, careless.StyleExecute))
					alter(&request)
					repeat := request.script(r.Services, gid, style)
					if name != "" {
						repeat.Mistakes = []string{name}
					}
					repeats = append(repeats, repeat)
				}
			}
		}
	}
	r.commitAndLoseEast(r.Scripts)

	r.sendAll("west", repeats, func(s *careless.Script) {
		switch last := s.Answers[len(s.Answers)-1]; {
		case s.IsAcknowledged:
		case len(s.Mistakes) == 0:
			t.Errorf("an identical repeat has not committed: %v: %s", s, s.Answers)
		default: // Whatever the command answers, an operator's word must create no money.
			out, err := r.operate("tx", "resolve", s.Gid, "--commit", "--reason", "the client saw a commit", "--region", "west")
			t.Logf("%s, %s, %s: %.150s: %.200s %.300v", s.Gid, s.Style, s.Mistakes, last, out, err)
			if err == nil { // The recovery may then ask for a review, so show why the client could not commit.
				t.Logf("%s was answered with %s", s.Gid, s.Answers)
			}
		}
	})
	r.returnEast()
	if commits := r.awaitOutcomes(); commits != len(repeats) {
		t.Errorf("%d of %d acknowledged transfers are committed", commits, len(repeats))
	}
}
