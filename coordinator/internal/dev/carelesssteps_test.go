package dev

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc/credentials/insecure"

	"github.com/lockstep-tx/lockstep/coordinator/bench/careless"
	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/peer"
	"github.com/lockstep-tx/lockstep/region/failover/recovery"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// interruptedScripts returns the calls of some careless clients. East is the home of ann, dan and kim, and west that of eve and joe.
func interruptedScripts(service careless.Service) map[string][]careless.Call {
	call := func(verb, id, name, account string) careless.Call {
		b := service.Branch(id, name, account, 955)
		return careless.Call{Verb: verb, Branches: []careless.Branch{b}}
	}
	debit := func(verb, account string) careless.Call { return call(verb, "01", service.Debit, account) }
	credit := func(verb, account string) careless.Call { return call(verb, "02", service.Credit, account) }
	begin, commit := careless.Call{Verb: "begin"}, careless.Call{Verb: "commit"}
	return map[string][]careless.Call{
		"begins twice, and tries another account": {
			begin, debit("register", "kim"), debit("try", "eve"), credit("register", "dan"), credit("try", "dan"), begin, commit},
		"starts again without a credit that it never tried": {
			begin, call("register", "03", service.Credit, "joe"),
			begin, debit("register", "ann"), debit("try", "ann"), credit("register", "dan"), credit("try", "dan"), commit},
		"tries the debit for two accounts": {
			begin, debit("register", "kim"), debit("try", "kim"), debit("try", "eve"), credit("register", "joe"), credit("try", "joe"), commit},
		"never begins": {debit("try", "eve"), credit("try", "joe")},
	}
}

// addExecute adds a transfer with a mistake in its credit.
func (r *carelessRun) addExecute(mistake string, makeIt func(credit *careless.Branch)) *careless.Script {
	service := r.Services[0]
	s := &careless.Script{Gid: fmt.Sprintf("{bob}s%d", len(r.Scripts)), Style: careless.StyleExecute, Service: service, Mistakes: []string{mistake}, WasInterrupted: true}
	debit, credit := service.Branch("01", service.Debit, "eve", 7), service.Branch("02", service.Credit, "dan", 7)
	makeIt(&credit)
	s.Calls = []careless.Call{{Verb: "execute", Gid: s.Gid, Branches: []careless.Branch{debit, credit}}}
	r.Scripts = append(r.Scripts, s)
	return s
}

const unregisteredCredit = "lockstep://misspelled/earn"

// sendUncancellableExecutes sends those whose cancel can never succeed at its own address.
func (r *carelessRun) sendUncancellableExecutes() {
	for _, region := range devRegions {
		s := r.addExecute("another host name in "+region+", and a misspelled cancel", func(b *careless.Branch) {
			b.MoveTo(strings.Replace(r.Services[0].URLs[region], "127.0.0.1", "localhost", 1) + "/earn")
			b.Cancel += "l"
		})
		r.SendCalls(r.t.Context(), "east", s, s.Calls)
		r.await(s.Gid+" has ended while its slot is in east", func() string {
			_, _, problem := r.outcomes()
			return problem
		})
	}
	s := r.addExecute("a misspelled participant, and no try", func(b *careless.Branch) {
		b.MoveTo(unregisteredCredit)
		b.Try = ""
	})
	r.SendCalls(r.t.Context(), "east", s, s.Calls)
}

// startMisspelledExecute returns once east has stored an Execute whose credit names an unregistered participant.
func (r *carelessRun) startMisspelledExecute(all *sync.WaitGroup) {
	s := r.addExecute("a misspelled participant", func(b *careless.Branch) { b.MoveTo(unregisteredCredit) })
	all.Go(func() { r.SendCalls(r.t.Context(), "east", s, s.Calls) })
	// East must fail soon, because it stores the failed try after half a second.
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(5 * time.Millisecond) {
		_, answer := r.Send(r.t.Context(), http.MethodGet, "http://"+r.addresses["east http"]+"/api/dtmsvr/query?gid="+url.QueryEscape(s.Gid), nil)
		if strings.Contains(answer, unregisteredCredit) {
			return
		} else if time.Now().After(deadline) {
			r.t.Fatalf("east has not stored %s: %s", s.Gid, answer)
		}
	}
}

// rebuildLate does what west's search for doubts does if it has listed a try before east's hand-back, and stores its transaction after it.
// That transaction must end without an operator.
func (r *carelessRun) rebuildLate() {
	const gid = "{bob}late"
	try := recovery.Try{Participant: r.Services[0].Name, Gid: gid, Branch: "01", State: recovery.Tried, Account: "eve"}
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
	t.Parallel()
	r := startCarelessRun(t, false)
	r.sendUncancellableExecutes()
	var before, after, executes sync.WaitGroup
	hasFailedOver := make(chan struct{})
	for _, service := range r.Services {
		for mistake, calls := range interruptedScripts(service) {
			for step := range len(calls) + 1 {
				s := &careless.Script{Gid: fmt.Sprintf("{bob}s%d", len(r.Scripts)), Style: careless.StyleDTM, Service: service, WasInterrupted: true,
					Mistakes: []string{mistake, fmt.Sprint("east fails before call ", step)}}
				for _, call := range calls {
					call.Gid = s.Gid
					s.Calls = append(s.Calls, call)
				}
				r.Scripts = append(r.Scripts, s)
				before.Go(func() { r.SendCalls(r.t.Context(), "east", s, s.Calls[:step]) })
				after.Go(func() {
					select {
					case <-hasFailedOver:
						r.SendCalls(r.t.Context(), "west", s, s.Calls[step:])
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
