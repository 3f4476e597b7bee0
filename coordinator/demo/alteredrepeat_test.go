package demo

import (
	"fmt"
	"testing"

	"golang.org/x/sync/errgroup"
)

// transferRequest is what a client may change when it repeats a gid.
type transferRequest struct {
	service           int
	debitID, creditID string
	payer, payee      string
	debit, credit     int
}

func (q transferRequest) script(gid, style string) *script {
	service := carelessServices[q.service]
	branch := func(id, name, account string, amount int) scriptedBranch {
		b := scriptedBranch{ID: id, Name: name, Payload: map[string]any{service.accountField: account, service.amountField: amount}}
		b.moveTo("lockstep://" + service.name + "/" + name)
		return b
	}
	both := []scriptedBranch{branch(q.debitID, service.debit, q.payer, q.debit), branch(q.creditID, service.credit, q.payee, q.credit)}
	s := &script{gid: gid, style: style, service: service, calls: []scriptedCall{{"execute", gid, both}}}
	if style != styleExecute {
		s.calls = []scriptedCall{{"begin", gid, both}, {"try", gid, both[:1]}, {"try", gid, both[1:]}, {Verb: "commit", Gid: gid}}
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
	"an overdraft":            func(q *transferRequest) { q.payer, q.debit = "eve", 2*carelessOpening },
}

func (r *carelessRun) sendAll(region string, scripts []*script, then func(*script)) {
	var clients errgroup.Group
	clients.SetLimit(24)
	for _, s := range scripts {
		clients.Go(func() error {
			r.sendCalls(region, s, s.calls)
			then(s)
			return nil
		})
	}
	noError(r.t, clients.Wait())
}

// commitAndLoseEast has east commit while west's coordinator is down. West's services get their confirms, but no record arrives.
func (r *carelessRun) commitAndLoseEast(scripts []*script) {
	west := *r.dev.running["west"]
	noError(r.t, west[len(west)-1].kill())
	*r.dev.running["west"] = west[:len(west)-1]
	r.sendAll("east", scripts, func(s *script) {
		if !s.isAcknowledged {
			r.t.Errorf("%v: %s", s, s.answers)
		}
	})
	noError(r.t, r.dev.kill("east"))
	noError(r.t, r.dev.kill("west"))
	noError(r.t, r.dev.startRegion(r.t.Context(), "west"))
	r.loseEast()
}

func TestOneVersionOfAnAlteredRepeatIsPosted(t *testing.T) {
	r := startCarelessRun(t, false)
	var repeats []*script
	for service := range carelessServices {
		for _, accounts := range [][2]string{{"ann", "dan"}, {"eve", "dan"}, {"ann", "joe"}, {"eve", "joe"}} { // West is the home of eve and joe.
			for name, alter := range alterations {
				for _, style := range []string{styleExecute, styleBegin} {
					gid, amount := fmt.Sprintf("{bob}a%d", len(repeats)), 100+len(repeats)
					request := transferRequest{service, "01", "02", accounts[0], accounts[1], amount, amount}
					r.scripts = append(r.scripts, request.script(gid, styleExecute))
					alter(&request)
					repeat := request.script(gid, style)
					if name != "" {
						repeat.mistakes = []string{name}
					}
					repeats = append(repeats, repeat)
				}
			}
		}
	}
	r.commitAndLoseEast(r.scripts)

	r.sendAll("west", repeats, func(s *script) {
		switch last := s.answers[len(s.answers)-1]; {
		case s.isAcknowledged:
		case len(s.mistakes) == 0:
			t.Errorf("an identical repeat has not committed: %v: %s", s, s.answers)
		default: // Whatever the command answers, an operator's word must create no money.
			out, err := r.operate("tx", "resolve", s.gid, "--commit", "--reason", "the client saw a commit", "--region", "west")
			t.Logf("%s, %s, %s: %.150s: %.200s %.300v", s.gid, s.style, s.mistakes, last, out, err)
		}
	})
	r.returnEast()
	if commits := r.awaitOutcomes(); commits != len(repeats) {
		t.Errorf("%d of %d acknowledged transfers are committed", commits, len(repeats))
	}
}
