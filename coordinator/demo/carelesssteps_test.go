package demo

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc/credentials/insecure"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/peer"
	"github.com/lockstep-tx/lockstep/region/failover/recovery"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// interruptedScripts returns the calls of some careless clients. East is the home of ann, dan and kim, and west that of eve and joe.
func interruptedScripts(service ledgerService) map[string][]scriptedCall {
	call := func(verb, id, name, account string) scriptedCall {
		b := scriptedBranch{ID: id, Name: name, Payload: map[string]any{service.accountField: account, service.amountField: 955}}
		b.moveTo("lockstep://" + service.name + "/" + name)
		return scriptedCall{Verb: verb, Branches: []scriptedBranch{b}}
	}
	debit := func(verb, account string) scriptedCall { return call(verb, "01", service.debit, account) }
	credit := func(verb, account string) scriptedCall { return call(verb, "02", service.credit, account) }
	begin, commit := scriptedCall{Verb: "begin"}, scriptedCall{Verb: "commit"}
	return map[string][]scriptedCall{
		"begins twice, and tries another account": {
			begin, debit("register", "kim"), debit("try", "eve"), credit("register", "dan"), credit("try", "dan"), begin, commit},
		"starts again without a credit that it never tried": {
			begin, call("register", "03", service.credit, "joe"),
			begin, debit("register", "ann"), debit("try", "ann"), credit("register", "dan"), credit("try", "dan"), commit},
		"tries the debit for two accounts": {
			begin, debit("register", "kim"), debit("try", "kim"), debit("try", "eve"), credit("register", "joe"), credit("try", "joe"), commit},
		"never begins": {debit("try", "eve"), credit("try", "joe")},
	}
}

// addExecute adds a transfer with a mistake in its credit.
func (r *carelessRun) addExecute(mistake string, makeIt func(credit *scriptedBranch)) *script {
	service := carelessServices[0]
	s := &script{gid: fmt.Sprintf("{bob}s%d", len(r.scripts)), style: styleExecute, service: service, mistakes: []string{mistake}, wasInterrupted: true}
	debit := scriptedBranch{ID: "01", Payload: map[string]any{service.accountField: "eve", service.amountField: 7}}
	credit := scriptedBranch{ID: "02", Payload: map[string]any{service.accountField: "dan", service.amountField: 7}}
	debit.moveTo("lockstep://" + service.name + "/" + service.debit)
	credit.moveTo("lockstep://" + service.name + "/" + service.credit)
	makeIt(&credit)
	s.calls = []scriptedCall{{"execute", s.gid, []scriptedBranch{debit, credit}}}
	r.scripts = append(r.scripts, s)
	return s
}

const unregisteredCredit = "lockstep://misspelled/earn"

// sendUncancellableExecutes sends those whose cancel can never succeed at its own address.
func (r *carelessRun) sendUncancellableExecutes() {
	for _, region := range devRegions {
		s := r.addExecute("another host name in "+region+", and a misspelled cancel", func(b *scriptedBranch) {
			b.moveTo(strings.Replace(r.serviceURL(region, carelessServices[0]), "127.0.0.1", "localhost", 1) + "/earn")
			b.Cancel += "l"
		})
		r.sendCalls("east", s, s.calls)
		r.await(s.gid+" has ended while its slot is in east", func() string {
			_, _, problem := r.outcomes()
			return problem
		})
	}
	s := r.addExecute("a misspelled participant, and no try", func(b *scriptedBranch) {
		b.moveTo(unregisteredCredit)
		b.Try = ""
	})
	r.sendCalls("east", s, s.calls)
}

// startMisspelledExecute returns once east has stored an Execute whose credit names an unregistered participant.
func (r *carelessRun) startMisspelledExecute(all *sync.WaitGroup) {
	s := r.addExecute("a misspelled participant", func(b *scriptedBranch) { b.moveTo(unregisteredCredit) })
	all.Go(func() { r.sendCalls("east", s, s.calls) })
	// East must fail soon, because it stores the failed try after half a second.
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(5 * time.Millisecond) {
		_, answer := r.send(http.MethodGet, "http://"+r.addresses["east http"]+"/api/dtmsvr/query?gid="+url.QueryEscape(s.gid), nil)
		if strings.Contains(answer, unregisteredCredit) {
			return
		} else if time.Now().After(deadline) {
			r.t.Fatalf("east has not stored %s: %s", s.gid, answer)
		}
	}
}

func (r *carelessRun) sendCalls(region string, s *script, calls []scriptedCall) {
	for _, call := range calls {
		status, answer := r.call(region, s, call)
		r.noteAnswer(s, call, status, answer)
	}
}

// rebuildLate does what west's search for doubts does if it has listed a try before east's hand-back, and stores its transaction after it.
// That transaction must end without an operator.
func (r *carelessRun) rebuildLate() {
	const gid = "{bob}late"
	try := recovery.Try{Participant: carelessServices[0].name, Gid: gid, Branch: "01", State: recovery.Tried, Account: "eve"}
	rebuilt, _, err := recovery.Doubt(gid, []recovery.Try{try}, time.Now().UnixMilli(), uint64(slot.Initial(1).Next(2)))
	noError(r.t, err)
	peers := peer.NewClient(insecure.NewCredentials())
	defer peers.Close()
	_, err = peers.Forward(r.t.Context(), engine.Member{ID: "east", GRPC: r.addresses["east grpc"]}, engine.Request{Gid: gid, Event: engine.Adopt{Tx: *rebuilt}, Want: engine.WantAccepted, Border: true})
	noError(r.t, err)
	r.await("a transaction that was rebuilt late is aborted", func() string {
		out, err := r.operate("tx", "show", gid, "--region", "east")
		if noError(r.t, err); strings.Contains(out, "had never begun it") {
			return ""
		}
		return out
	})
}

// Each script runs once for each of its steps. East gets the calls before that step and fails, and west gets the others.
func TestAFailoverAtAnyStepOfACarelessScriptLeavesNothingHalfPosted(t *testing.T) {
	r := startCarelessRun(t, false)
	r.sendUncancellableExecutes()
	var before, after, executes sync.WaitGroup
	hasFailedOver := make(chan struct{})
	for _, service := range carelessServices {
		for mistake, calls := range interruptedScripts(service) {
			for step := range len(calls) + 1 {
				s := &script{gid: fmt.Sprintf("{bob}s%d", len(r.scripts)), style: styleDTM, service: service, wasInterrupted: true,
					mistakes: []string{mistake, fmt.Sprint("east fails before call ", step)}}
				for _, call := range calls {
					call.Gid = s.gid
					s.calls = append(s.calls, call)
				}
				r.scripts = append(r.scripts, s)
				before.Go(func() { r.sendCalls("east", s, s.calls[:step]) })
				after.Go(func() {
					select {
					case <-hasFailedOver:
						r.sendCalls("west", s, s.calls[step:])
					case <-t.Context().Done():
					}
				})
			}
		}
	}
	before.Wait()
	r.startMisspelledExecute(&executes)
	r.loseEast()
	close(hasFailedOver)
	after.Wait()
	executes.Wait()
	r.returnEast()
	r.rebuildLate()
	if r.awaitOutcomes() == 0 {
		t.Error("no script has committed")
	}
}
