package accountread

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/api/apipb"
	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/place"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

const homeEpoch, failedOverEpoch = 101, 202

// held is the answer for account a with a hold of each gid. A gid's first word says what its owner answers.
func held(balance int, gids ...string) string {
	holds := make([]string, len(gids))
	for i, gid := range gids {
		holds[i] = fmt.Sprintf(`{"gid":%q,"branch":"1"}`, gid)
	}
	return fmt.Sprintf(`[{"account":"a","state":%d,"holds":[%s]}]`, balance, strings.Join(holds, ","))
}

func askScriptedOwner(_ context.Context, req engine.Request) (engine.Reply, error) {
	if req.Want == 0 {
		return engine.Reply{}, errors.New("another coordinator refuses a request without a milestone")
	}
	branch := txn.Branch{ID: "1", Account: "a", Confirm: "lockstep://wallet/earn/confirm"}
	phase := txn.PhaseCommitting
	switch kind, _, _ := strings.Cut(string(req.Gid), " "); kind {
	case "silent":
		return engine.Reply{}, errors.New("no answer")
	case "unknown", "deposed":
		return engine.Reply{}, nil
	case "undecided":
		phase = txn.PhaseRunning
	case "aborted":
		phase = txn.PhaseAborting
	case "voided":
		branch.Replaced, branch.Confirm = branch.Confirm, ""
	case "elsewhere":
		branch.Account = "b"
	case "unregistered":
		branch.ID = "2"
	}
	return engine.Reply{State: txn.State{Gid: req.Gid, Mode: txn.ModeTCC, Phase: phase, Branches: []txn.Branch{branch}}}, nil
}

// scriptedHome gives one answer to each read, and then repeats the last. The account fails over after failoverAt reads, unless that is 0.
func scriptedHome(t *testing.T, failoverAt int32, answers ...string) (*Server, *atomic.Int32) {
	reads := new(atomic.Int32)
	wallet := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		answer := answers[min(int(reads.Add(1)), len(answers))-1]
		if status := map[string]int{"down": http.StatusServiceUnavailable, "no route": http.StatusNotFound}[answer]; status != 0 {
			w.WriteHeader(status)
		}
		if _, err := fmt.Fprint(w, answer); err != nil {
			t.Error(err)
		}
	}))
	t.Cleanup(wallet.Close)
	table := registry.NewTable([]registry.Participant{{Name: "wallet", Placement: registry.Replicated, Endpoints: map[string]string{"east": wallet.URL}}})
	owners := func() *slot.Map {
		owner := slot.Owner{Region: "east", Epoch: homeEpoch, Status: slot.Active, Strict: true}
		if failoverAt > 0 && reads.Load() >= failoverAt {
			owner.Epoch = failedOverEpoch
		}
		m := new(slot.Map)
		m[slot.Of("a")] = owner
		return m
	}
	confirm := func(_ context.Context, _ *slot.Map, slots ...int) error {
		if slices.Contains(slots, slot.Of("deposed")) {
			return place.ErrMoved
		}
		return nil
	}
	return &Server{HTTP: wallet.Client(), Owners: owners, Participants: func() *registry.Table { return table }, ConfirmOwners: confirm, Do: askScriptedOwner, MoveWait: MoveWait}, reads
}

func TestAReadWaitsOnlyForTheCommitsThatItMeets(t *testing.T) {
	for name, c := range map[string]struct {
		answers    []string
		failoverAt int32
	}{
		"no hold":             {answers: []string{held(7)}},
		"an older SDK":        {answers: []string{`{"a":7}`}},
		"no commit":           {answers: []string{held(7, "undecided", "aborted", "unknown", "voided", "elsewhere", "unregistered")}},
		"a commit":            {answers: []string{held(0, "committed"), held(0, "committed"), held(7)}},
		"a newer commit":      {answers: []string{held(0, "committed 1"), held(7, "committed 2")}},
		"a recreated hold":    {answers: []string{held(3, "committed 1"), held(0, "committed 2"), held(7)}, failoverAt: 1},
		"a brief silence":     {answers: []string{held(0, "silent"), held(7)}},
		"an owner is deposed": {answers: []string{held(0, "deposed"), held(7)}},
	} {
		t.Run(name, func(t *testing.T) {
			s, reads := scriptedHome(t, c.failoverAt, c.answers...)
			reply, err := s.Read(t.Context(), &apipb.ReadRequest{Participant: "wallet", Accounts: []string{"a"}})
			if err != nil || string(reply.Values[0].Value) != "7" || int(reads.Load()) != len(c.answers) {
				t.Errorf("got %v and %v after %d reads", reply, err, reads.Load())
			}
		})
	}
}

func TestAReadThatMayLackACommitHasNoValue(t *testing.T) {
	for _, gid := range []string{"committed", "silent", "deposed"} {
		s, _ := scriptedHome(t, 0, held(0, gid))
		s.MoveWait = 0
		reply, err := s.Read(t.Context(), &apipb.ReadRequest{Participant: "wallet", Accounts: []string{"a"}})
		if err != nil || reply.Values[0].Value != nil || !strings.Contains(reply.Values[0].Error, fmt.Sprintf("%q", gid)) {
			t.Errorf("%s: got %v, %v", gid, reply, err)
		}
	}
}

// scriptedTries gives one result to each call.
type scriptedTries struct{ results []engine.CallResult }

func (s *scriptedTries) Start(call *engine.Call, done func(engine.CallResult)) {
	result, resolved := s.results[0], *call
	s.results = s.results[1:]
	resolved.Participant, resolved.AccountSlot, resolved.AccountEpoch = "wallet", slot.Of("a"), homeEpoch
	result.Call = &resolved
	done(result)
}

func TestARefusalThatMayBePrematureIsNotFinal(t *testing.T) {
	final := engine.CallResult{Outcome: txn.Refused}
	refused := engine.CallResult{Outcome: txn.Refused, HeldAccount: "a"}
	locked := engine.CallResult{Outcome: txn.Refused, HeldAccount: "a", Report: txn.Report{Cause: causeLocked}}
	passed, unknown := engine.CallResult{Outcome: txn.Done}, engine.CallResult{Outcome: txn.Unknown}
	type tries = []engine.CallResult
	for name, c := range map[string]struct {
		tries      tries
		answers    []string
		failoverAt int32
		want       txn.Outcome
	}{
		"no hold":               {tries: tries{final}, want: txn.Refused},
		"a commit":              {tries: tries{refused, passed}, answers: []string{held(0, "committed"), held(7)}, want: txn.Done},
		"confirmed in between":  {tries: tries{refused, passed}, answers: []string{held(7)}, want: txn.Done},
		"refused again":         {tries: tries{refused, refused}, answers: []string{held(0, "undecided")}, want: txn.Refused},
		"unanswered second try": {tries: tries{refused, unknown}, answers: []string{held(7)}, want: txn.Unknown},
		"a new home":            {tries: tries{refused, refused}, answers: []string{held(0, "committed"), held(7)}, failoverAt: 1, want: txn.Deferred},
		"the read fails":        {tries: tries{refused}, answers: []string{"down"}, want: txn.Deferred},
		"no read route":         {tries: tries{refused}, answers: []string{"no route"}, want: txn.Refused},
		"its own read route":    {tries: tries{refused}, answers: []string{`{}`}, want: txn.Refused},
		"a passing lock":        {tries: tries{locked, locked}, answers: []string{held(0, "undecided")}, want: txn.Deferred},
		"its own lock":          {tries: tries{locked, locked}, answers: []string{held(0, "undecided own")}, want: txn.Refused},
	} {
		t.Run(name, func(t *testing.T) {
			s, reads := scriptedHome(t, c.failoverAt, c.answers...)
			participant := &scriptedTries{c.tries}
			invoker := NewTries(participant, func() *Server { return s })
			defer invoker.Close()
			results := make(chan engine.CallResult, 1)
			invoker.Start(&engine.Call{Gid: "undecided own", Op: txn.OpTry}, func(result engine.CallResult) { results <- result })
			if got := <-results; got.Outcome != c.want || len(participant.results) > 0 || int(reads.Load()) != len(c.answers) {
				t.Errorf("got %v after %d reads, with %d tries left; want %v", got.Outcome, reads.Load(), len(participant.results), c.want)
			}
		})
	}
}

func TestExactlyOneOfTwoDeadlockedTransactionsGivesUp(t *testing.T) {
	began := time.UnixMilli(5000)
	for _, secondBegan := range []int64{4999, 5000, 5001} {
		waiting := []txn.Branch{{Try: "lockstep://wallet/edit/try"}}
		first, second := &txn.State{Gid: "1", BegunAt: 5000, Branches: waiting}, &txn.State{Gid: "2", BegunAt: secondBegan, Branches: waiting}
		givesUp := func(waiter, holder *txn.State, after time.Duration) bool {
			return mayDeadlock(&engine.Call{Gid: waiter.Gid, BegunAt: waiter.BegunAt}, []*txn.State{holder}, began.Add(after))
		}
		if givesUp(first, second, 0) || givesUp(second, first, 0) {
			t.Error("a transaction has not waited for a lock that was just taken")
		}
		if givesUp(first, second, 2*deadlockAfter) == givesUp(second, first, 2*deadlockAfter) {
			t.Errorf("if the second begins at %d, both or neither give up", secondBegan)
		}
	}
}

func TestARefusalStandsForABranchThatIsRoutedByItsGid(t *testing.T) {
	call := &engine.Call{AccountSlot: 1, AccountEpoch: failedOverEpoch}
	refusal := engine.CallResult{Call: call, Outcome: txn.Refused, HeldAccount: "a"}
	if got := judgeSecondTry(refusal, inquiry{slot: 2, epoch: homeEpoch}, time.Now()); got.Outcome != txn.Refused {
		t.Errorf("got %v: %s", got.Outcome, got.Text)
	}
}
