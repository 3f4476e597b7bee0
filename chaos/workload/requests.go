package workload

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/lockstep-tx/lockstep/chaos/history"
	"github.com/lockstep-tx/lockstep/chaos/internal/requests"
	"github.com/lockstep-tx/lockstep/chaos/proc"
	"github.com/lockstep-tx/lockstep/coordinator/api/client"
)

const (
	// requestEvery makes every second operation of a lane a request of the topology.
	requestEvery = 2
	// cancelledPercent of the requests get an overdraft as further branches, so that their tries are cancelled.
	cancelledPercent = 10
)

// Requests are the requests that a topology lists, in one deployment.
type Requests struct {
	d         *proc.Deployment
	set       *requests.Set
	generator *requests.Generator
	earlier   *prerequisites

	mu  sync.Mutex
	err error
}

// OpenRequests opens the accounts of the topology's requests. It returns nil if there is no request.
func OpenRequests(ctx context.Context, d *proc.Deployment) (*Requests, error) {
	set, err := d.Participant.RequestSet()
	if err != nil || len(set.Names()) == 0 {
		return nil, err
	}
	if set.UsesAccounts() {
		if err := d.OpenRequestAccounts(ctx); err != nil {
			return nil, err
		}
	}
	return &Requests{d: d, set: set, earlier: newPrerequisites(), generator: set.Generator(d.RequestAccounts, d.Participant.FirstSerial())}, nil
}

// Names returns the requests' names. q may be nil.
func (q *Requests) Names() []string {
	if q == nil {
		return nil
	}
	return q.set.Names()
}

// Err returns the load's first failure to generate a request. q may be nil.
func (q *Requests) Err() error {
	if q == nil {
		return nil
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.err
}

// planRequest replaces a planned transfer with a request, if one can be generated.
func (s *lane) planRequest(p *Operation, k int, from, to string) bool {
	q := s.o.Requests
	instance, err := q.generator.Draw(s.rnd)
	if err != nil {
		q.mu.Lock()
		defer q.mu.Unlock()
		q.err = cmp.Or(q.err, err)
		return false
	}
	if instance == nil {
		return false
	}
	q.fill(p, instance, fmt.Sprintf("%d-%d-%d", s.o.Seed, s.n, k))
	if s.rnd.IntN(100) < cancelledPercent {
		p.From, p.To, p.Amount = from, to, overdraft
	}
	return true
}

// fill makes p an Execute of the instance. Its gid has the request's name, so every checker's message names the request.
func (q *Requests) fill(p *Operation, instance *requests.Instance, unique string) {
	p.Kind, p.instance, p.Request = history.Execute, instance, &history.Request{Name: instance.Request.Name, Follows: instance.Follows, Uses: instance.Uses}
	uses := map[string]int{}
	for i, b := range instance.Request.Branches {
		m, call := q.member(b.Participant), instance.Calls[i]
		id := m.Prefix + b.Name
		if uses[id]++; uses[id] > 1 {
			id = fmt.Sprintf("%s.%d", id, uses[id])
		}
		p.Request.Branches = append(p.Request.Branches, history.Branch{ID: id, Name: b.Name, Participant: b.Participant,
			Account: cmp.Or(call.Account, m.AccountOf([]byte(call.Payload))), Payload: call.Payload, IDs: call.IDs})
	}
	p.Gid = instance.Request.Name + "-" + unique
	if home := p.Request.Branches[0].Account; home != "" && !strings.ContainsAny(home, "{} ") {
		p.Gid = "{" + home + "}" + p.Gid
	}
	instance.Gid = p.Gid
}

// member finds a participant whose name was checked with the topology.
func (q *Requests) member(name string) *proc.Member {
	all := q.d.Members()
	return all[slices.IndexFunc(all, func(m *proc.Member) bool { return m.Name == name })]
}

// branches returns a request's branches. If p has an amount, that overdraft follows them and aborts the transaction.
func (q *Requests) branches(p *Operation) (branches []client.Branch) {
	var ids []string
	for i, listed := range q.set.Request(p.Request.Name).Branches {
		sent := p.Request.Branches[i]
		l := leg{member: q.member(listed.Participant), payload: []byte(sent.Payload)}
		l.paths.Try, l.paths.Confirm, l.paths.Cancel = listed.Paths()
		if listed.Account != "" { // Otherwise the coordinator must find it, as it does for the application.
			l.account = sent.Account
		}
		b := l.branch()
		b.ID = sent.ID
		branches, ids = append(branches, b), append(ids, b.ID)
	}
	if p.Amount == 0 {
		return branches
	}
	for _, b := range Branches(q.d, p.From, p.To, p.Amount) {
		b.ID, b.After = "suite.overdraft_"+b.ID, ids
		branches = append(branches, b)
	}
	return branches
}

// learn passes a request's outcome on to the requests that may follow it.
func (q *Requests) learn(instance *requests.Instance, outcome history.Value) {
	if outcome == history.Committed {
		q.generator.Committed(instance)
	}
	if outcome == history.Aborted {
		q.generator.Aborted(instance)
	}
}

// has reports whether a stored request is one of the topology's.
func (q *Requests) has(sent *history.Request) bool {
	if q == nil {
		return false
	}
	listed := q.set.Request(sent.Name)
	return listed != nil && len(listed.Branches) == len(sent.Branches)
}
