// Package workload is clients of a bank: transfers in and across regions, ones that nobody can pay, ones whose client makes
// the tries itself, ones that are abandoned, ones whose client comes too late with a try, and reads; an account that many want at once, requests that are made again, and ids
// that are used again for something else.
//
// Its law: what a lane asks for follows from the seed and the lane's number alone, but for which of its recent requests it repeats
// or asks about; what it is told goes into the history as it was told. An unknown stays unknown, and its client is retired: a
// repeat is an operation of its own.
package workload

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/lockstep-tx/lockstep/chaos/history"
	"github.com/lockstep-tx/lockstep/chaos/proc"
	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/deploy/local/web"
)

const (
	// AnswerLimit is how long a client waits.
	AnswerLimit = 2 * time.Second
	overdraft   = 10 * proc.Deposit
	recentGids  = 64
	// recentRequests are few, so that a repeat comes soon, as a client's does.
	recentRequests = 4
	hotPercent     = 8
	thinkTimeMax   = 10 * time.Millisecond
)

// Options of a load.
type Options struct {
	Seed  uint64
	Lanes int // clients at once, half of them in each region
	// TryLimit is how long one branch call may take; Timeout ends what is not decided.
	TryLimit, Timeout time.Duration
	// RetryLimit is how many failed tries abort a transaction.
	RetryLimit int
	// Think is how long a client rests at most between two requests; 0 means 10 ms.
	Think time.Duration
	// Repeats: some requests are made again, some ids are used again for something else. Not where a region is lost for good: what it
	// alone knew may be done anew then.
	Repeats bool
	// Global is how many of a hundred transactions ask for global durability.
	Global int
	// Made is a load that was made before: it is made again, operation by operation, and nothing is drawn. nil: all is drawn.
	Made []Operation
	// Extras adds the topology's extra branches to some transactions.
	Extras bool
	// Requests are sent besides the transfers, unless it is nil.
	Requests *Requests
	// Survive means that the coordinators run with --survive region.
	Survive bool
	// Patience is how long a client waits, if that is longer than AnswerLimit.
	Patience time.Duration
}

// Load is running clients.
type Load struct {
	o       Options
	d       *proc.Deployment
	log     *history.Log
	clients [2][]*client.Client
	http    http.Client
	cancel  context.CancelFunc
	wg      sync.WaitGroup
	began   int64 // on the history's clock

	storm    atomic.Pointer[Storm] // nil: there is none
	sequence atomic.Int64
	isEased  atomic.Bool

	mu   sync.Mutex
	made []Operation
}

// Start starts the clients. Stop ends them.
func Start(ctx context.Context, d *proc.Deployment, log *history.Log, o Options) (*Load, error) {
	l := &Load{o: o, d: d, log: log, http: http.Client{Timeout: max(AnswerLimit, o.Patience), Transport: &http.Transport{MaxIdleConnsPerHost: 64}}}
	for _, p := range o.Made {
		if p.Request != nil && !o.Requests.has(p.Request) {
			return l, fmt.Errorf("the schedule's topology has no request %s with the branches of %s", p.Request.Name, p.Gid)
		}
	}
	for i, r := range d.Regions {
		for _, addr := range r.GRPC {
			c, err := client.Dial(addr, client.WithDialOptions(grpc.WithConnectParams(grpc.ConnectParams{
				Backoff: backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 1.6, MaxDelay: 500 * time.Millisecond}, MinConnectTimeout: time.Second,
			})))
			if err != nil {
				return l, err
			}
			l.clients[i] = append(l.clients[i], c)
		}
	}
	ctx, l.cancel = context.WithCancel(ctx)
	l.began = log.Now()
	for n := range o.Lanes {
		l.wg.Go(func() { l.lane(ctx, n) })
	}
	return l, nil
}

// Stop lets what is under way end, and leaves.
func (l *Load) Stop() {
	if l.cancel != nil {
		l.cancel()
	}
	l.wg.Wait()
	for _, cs := range l.clients {
		for _, c := range cs {
			c.Close()
		}
	}
	l.clients = [2][]*client.Client{}
}

// lane is a client after another.
type lane struct {
	*Load
	n, at  int // its number, its region
	id     int // of the logical client
	rnd    *rand.Rand
	recent []string
	// executed are its last requests, known those of them that were answered.
	executed, known []Operation
}

func (l *Load) lane(ctx context.Context, n int) {
	s := &lane{Load: l, n: n, at: n % 2, id: l.log.Client(), rnd: rand.New(rand.NewPCG(l.o.Seed, uint64(n)))}
	if l.o.Made != nil {
		s.again(ctx)
		return
	}
	for k := 0; s.awaitTurn(ctx); k++ {
		p := s.plan(k)
		s.perform(&p)
		time.Sleep(p.think)
	}
}

// perform makes an operation, and notes it. A client that does not know what became of it is retired.
func (s *lane) perform(p *Operation) {
	if p.Kind == history.Read && p.Gid == "" {
		if len(s.recent) == 0 {
			return // without anything to ask for it is no operation
		}
		p.Gid = s.recent[int(p.Via)%len(s.recent)]
	}
	if !s.repeats(p) {
		return
	}
	if isReplayed := s.o.Made != nil && p.Request != nil; isReplayed && !s.o.Requests.earlier.admit(p.Gid, p.Request) {
		return
	}
	p.At = time.Duration(s.log.Now() - s.began)
	s.mu.Lock()
	s.made = append(s.made, *p)
	s.mu.Unlock()
	var o history.Outcome
	switch p.Kind {
	case history.Read:
		o = s.read(p)
	case history.Execute, history.Again, history.Other:
		o = s.execute(p)
	default:
		o = s.byHand(p)
	}
	if o == history.Unknown {
		s.id = s.log.Client()
		time.Sleep(50 * time.Millisecond)
	}
}

// repeats fills in what an operation repeats, unless it says so already, and says whether there is any such.
func (s *lane) repeats(p *Operation) bool {
	from := s.executed
	if p.Kind == history.Other {
		from = s.known // of one that was never heard of it would be the first
	}
	if p.Kind != history.Again && p.Kind != history.Other {
		return true
	}
	if p.Gid != "" { // made again: what was answered then may not have been heard of now, or was left out
		return p.Kind == history.Again || slices.ContainsFunc(s.known, func(of Operation) bool { return of.Gid == p.Gid })
	}
	if len(from) == 0 {
		return false
	}
	of := from[int(p.Via)%len(from)]
	p.Gid, p.From, p.To, p.Amount, p.Global = of.Gid, of.From, of.To, of.Amount, of.Global
	p.Sequence, p.Request = of.Sequence, of.Request
	if p.Kind == history.Other {
		p.Amount++
	}
	return true
}

// keep notes a request that may be repeated.
func keep(all []Operation, p *Operation) []Operation {
	if all = append(all, *p); len(all) > recentRequests {
		all = all[1:]
	}
	return all
}

func (s *lane) plan(k int) Operation {
	own, far := s.d.Regions[s.at].Accounts, s.d.Regions[1-s.at].Accounts
	pick := func(all []string) string {
		if n := s.rnd.IntN(len(all)); s.rnd.IntN(100) >= hotPercent {
			return all[n]
		}
		return all[len(all)-1]
	}
	from := pick(own)
	own, far = s.d.Alike(from, own), s.d.Alike(from, far)
	to := pick(own)
	cross, stray := s.rnd.IntN(100) < 40, s.rnd.IntN(100) < 15
	other := pick(far)
	amount, kind := int64(1+s.rnd.IntN(9)), s.rnd.IntN(100)
	p := Operation{Lane: s.n, Via: s.rnd.Uint32(), think: time.Duration(s.rnd.Int64N(int64(cmp.Or(s.o.Think, thinkTimeMax))))}
	global := s.rnd.IntN(100) < s.o.Global
	if cross || to == from {
		to = other
	}
	home := from
	if stray {
		home = to
	}
	if s.o.Requests != nil && k%requestEvery == 1 && s.planRequest(&p, k, from, to) {
		p.Global = global
		return p
	}
	switch {
	case s.o.Repeats && kind < 3:
		p.Kind = history.Again
		return p
	case s.o.Repeats && kind < 5:
		p.Kind = history.Other
		return p
	case kind < 50:
		p.Kind = history.Execute
		if s.o.Extras && k%extraEvery == 0 {
			p.Sequence = s.sequence.Add(1)
		}
	case kind < 60:
		p.Kind, amount = history.Execute, overdraft
	case kind < 72:
		p.Kind = history.Commit
	case kind < 75:
		p.Kind = history.Abort
	case kind < 77:
		p.Kind = history.Late
	case kind < 82:
		p.Kind = history.Abandon
	default:
		p.Kind = history.Read
		return p
	}
	p.Gid, p.From, p.To, p.Amount, p.Global = fmt.Sprintf("{%s}%d-%d-%d", home, s.o.Seed, s.n, k), from, to, amount, global
	return p
}

// op is an operation as the history has it.
func (s *lane) op(p *Operation) history.Op {
	return history.Op{Client: s.id, Kind: p.Kind, Gid: p.Gid, Region: s.d.Regions[s.at].Name, From: p.From, To: p.To, Amount: p.Amount, Over: p.Amount == overdraft, Global: p.Global, Request: p.Request}
}

// tx is an operation as the coordinator is asked for it.
func (s *lane) tx(p *Operation) client.Tx {
	durability := client.Regional
	if p.Global {
		durability = client.Global
	}
	return client.Tx{Gid: p.Gid, Branches: s.branches(p), Options: client.Options{
		Timeout: s.o.Timeout, RequestTimeout: s.o.TryLimit, RetryInterval: 100 * time.Millisecond, RetryLimit: s.o.RetryLimit, Durability: durability,
	}}
}

func (s *lane) client(p *Operation) *client.Client {
	all := s.clients[s.at]
	return all[int(p.Via)%len(all)]
}

// Told says what an answer means.
func Told(st client.State, err error) (history.Outcome, history.Value, error) {
	switch {
	case err == nil && st.Committed():
		return history.OK, history.Committed, nil
	case err == nil && st.Aborted():
		return history.OK, history.Aborted, nil
	case err == nil:
		return history.OK, history.Open, nil
	}
	switch status.Code(err) {
	case codes.InvalidArgument, codes.FailedPrecondition, codes.NotFound, codes.AlreadyExists, codes.PermissionDenied, codes.Unimplemented:
		return history.Fail, history.None, err
	}
	return history.Unknown, history.None, err
}

func (s *lane) end(op *history.Op, st client.State, err error) history.Outcome {
	o, v, err := Told(st, err)
	if o == history.Fail && op.Repeats > 0 {
		o = history.Unknown // this one was refused; one before it, which got no answer, may have been done
	}
	s.log.End(op, o, v, err)
	if op.Request != nil {
		s.o.Requests.earlier.note(op)
	}
	if o != history.Unknown {
		s.remember(op.Gid)
	}
	return o
}

func (s *lane) remember(gid string) {
	if s.recent = append(s.recent, gid); len(s.recent) > recentGids {
		s.recent = s.recent[1:]
	}
}

func (s *lane) execute(p *Operation) history.Outcome {
	op := s.log.Begin(s.op(p))
	ctx, cancel := s.asked()
	defer cancel()
	st, err := s.call(ctx, op, func(ctx context.Context) (client.State, error) {
		return s.client(p).Execute(ctx, s.tx(p), client.Decided)
	})
	o := s.end(op, st, err)
	if p.instance != nil {
		s.o.Requests.learn(p.instance, op.Value)
	}
	if p.Kind == history.Execute {
		if s.executed = keep(s.executed, p); o == history.OK && p.Request == nil {
			s.known = keep(s.known, p)
		}
	}
	return o
}

// read asks for something that this lane knew when it was drawn.
func (s *lane) read(p *Operation) history.Outcome {
	op := s.log.Begin(history.Op{Client: s.id, Kind: history.Read, Region: s.d.Regions[s.at].Name, Gid: p.Gid})
	ctx, cancel := s.asked()
	defer cancel()
	st, err := s.call(ctx, op, func(ctx context.Context) (client.State, error) { return s.client(p).Get(ctx, op.Gid) })
	o, v, err := Told(st, err)
	s.log.End(op, o, v, err)
	return o
}

// byHand begins, makes the tries, and decides or walks away.
func (s *lane) byHand(p *Operation) history.Outcome {
	op := s.log.Begin(s.op(p))
	ctx, cancel := s.asked()
	defer cancel()
	c := s.client(p)
	tx := s.tx(p)
	for i := range tx.Branches {
		tx.Branches[i].Try = ""
	}
	if st, err := s.call(ctx, op, func(ctx context.Context) (client.State, error) { return c.Begin(ctx, tx) }); err != nil {
		return s.end(op, st, err)
	}
	abort := func(why string) (client.State, error) {
		return s.call(ctx, op, func(ctx context.Context) (client.State, error) { return c.Abort(ctx, op.Gid, why, client.Decided) })
	}
	ok := s.tries(ctx, op, p, "pay", p.From)
	switch p.Kind {
	case history.Abandon:
		s.log.End(op, history.OK, history.Open, nil)
		s.remember(op.Gid)
		return history.OK
	case history.Late:
		st, err := abort("the client slept")
		o := s.end(op, st, err)
		if o == history.OK {
			s.late(p)
		}
		return o
	}
	ok = s.tries(ctx, op, p, "receive", p.To) && ok
	if p.Kind == history.Commit && ok {
		st, err := s.call(ctx, op, func(ctx context.Context) (client.State, error) { return c.Commit(ctx, op.Gid, client.Decided) })
		return s.end(op, st, err)
	}
	st, err := abort("the client changed its mind")
	return s.end(op, st, err)
}

// late makes the second try of a transaction that has been aborted, once its cancels are answered: whoever takes it holds money that
// nobody lets go. Where they are not answered in time there is none to be late for.
func (s *lane) late(p *Operation) {
	ctx, cancel := s.asked()
	defer cancel()
	if st, err := s.client(p).Abort(ctx, p.Gid, "the client slept", client.Finished); err == nil && st.Ended() {
		for _, m := range s.d.Payers() {
			s.answer(ctx, p.Gid, moneyLeg(s.d, m, "receive", p.To, p.Amount)) // what came of it is in the calls
		}
	}
}

// answer makes a try as a client does, without a fence. Status 0 means no answer.
func (s *lane) answer(ctx context.Context, gid string, l leg) (status int, body string) {
	q := url.Values{"gid": {gid}, "trans_type": {"tcc"}, "branch_id": {l.id()}, "op": {"try"}}
	regions, err := s.tryRegions(ctx, l)
	if err != nil {
		return 0, err.Error()
	}
	for _, region := range regions {
		base := l.member.URLs[region]
		code, raw, err := web.Request{Client: &s.http, Method: http.MethodPost, URL: base + l.paths.Try + "?" + q.Encode(), Body: l.payload}.Send(ctx)
		if err != nil {
			return 0, err.Error()
		}
		status, body = code, fmt.Sprintf("%.600s", bytes.TrimSpace(raw))
		if status != http.StatusPreconditionFailed && status != http.StatusMisdirectedRequest {
			break
		}
	}
	return status, body
}

func (s *lane) home(account string) int {
	for _, a := range s.d.Regions[1].Accounts {
		if a == account {
			return 1
		}
	}
	return 0
}
