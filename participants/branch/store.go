package branch

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/region/history"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// This file carries the claims of package storecheck between requests and the barrier.

// claimExchange collects the answers to a request's claims. They are sent after all of its commits.
type claimExchange struct {
	// header is the request's first value of storecheck.Header.
	header string

	mu      sync.Mutex
	answers map[claimHearer]func() storecheck.Claim
}

// claimHearer is a barrier.
type claimHearer interface {
	HearClaim(claim *storecheck.Claim) (answer func() storecheck.Claim)
}

type claimExchangeKey struct{}

// takeAnswers returns each answer once.
func (x *claimExchange) takeAnswers() (texts []string) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, answer := range x.answers {
		texts = append(texts, answer().String())
	}
	clear(x.answers)
	return texts
}

// exchangeClaims prepares an HTTP request for hear.
func exchangeClaims(w http.ResponseWriter, r *http.Request) (http.ResponseWriter, *http.Request) {
	if r.Context().Value(claimExchangeKey{}) != nil {
		return w, r
	}
	x := &claimExchange{header: r.Header.Get(storecheck.Header)}
	return answeringWriter{w, x}, r.WithContext(context.WithValue(r.Context(), claimExchangeKey{}, x))
}

// answeringWriter adds the answers to the response's header.
type answeringWriter struct {
	http.ResponseWriter
	claims *claimExchange
}

func (w answeringWriter) WriteHeader(status int) {
	w.addAnswers()
	w.ResponseWriter.WriteHeader(status)
}

func (w answeringWriter) Write(body []byte) (int, error) {
	w.addAnswers()
	return w.ResponseWriter.Write(body)
}

// Unwrap is for http.ResponseController.
func (w answeringWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w answeringWriter) addAnswers() {
	for _, text := range w.claims.takeAnswers() {
		w.Header().Add(storecheck.Header, text)
	}
}

// readClaim gives a call that came alone the claim of its request.
func readClaim(ctx context.Context, call *barrier.Call) error {
	if x, ok := ctx.Value(claimExchangeKey{}).(*claimExchange); ok {
		return call.ReadClaim(x.header)
	}
	return nil
}

// hear passes a claim to a barrier, and arranges for its answer.
func hear(ctx context.Context, b claimHearer, claim *storecheck.Claim) {
	answer := b.HearClaim(claim)
	x, ok := ctx.Value(claimExchangeKey{}).(*claimExchange)
	if !ok {
		return
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.answers == nil {
		x.answers = map[claimHearer]func() storecheck.Claim{}
	}
	x.answers[b] = answer
}

// hearJobs must run before the jobs are queued. The calls of a batch usually share one claim.
func hearJobs(b claimHearer, database int, jobs []*job) {
	var last *storecheck.Claim
	for _, j := range jobs {
		if claim := j.call.ClaimFor(database); claim != nil && claim != last {
			hear(j.ctx, b, claim)
			last = claim
		}
	}
}

// hearCheckBack passes on the claim of a check-back.
func hearCheckBack(ctx context.Context, b claimHearer, call *barrier.Call) error {
	err := readClaim(ctx, call)
	hearJobs(b, 0, []*job{{ctx: ctx, call: call}})
	return err
}

// hearRequest returns the request's claim for a database, or nil if it has none.
func hearRequest(b claimHearer, database int, r *http.Request) (*storecheck.Claim, error) {
	for _, text := range r.Header.Values(storecheck.Header) {
		claim, err := storecheck.ParseClaim(text)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", barrier.ErrInvalid, err)
		}
		if claim.Database == database {
			hear(r.Context(), b, &claim)
			return &claim, nil
		}
	}
	return nil, nil
}

// Reads wraps the handler of POST /lockstep/read. Accounts that it reads with the request's context are then checked against
// what the calling coordinator knows of the database. Without it, they are checked against the last call or probe.
func (p *Participant) Reads(next http.Handler) http.Handler {
	return checkedReads(next, func() []*Participant { return []*Participant{p} })
}

// Reads is a Participant's.
func (s *Shards[T]) Reads(next http.Handler) http.Handler {
	return checkedReads(next, func() (all []*Participant) {
		for _, d := range s.shards {
			if _, p := d.state(); p != nil {
				all = append(all, p)
			}
		}
		return all
	})
}

func checkedReads(next http.Handler, databases func() []*Participant) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w, r = exchangeClaims(w, r)
		ctx := r.Context()
		for _, p := range databases() {
			claim, err := hearRequest(p.barrier, p.database, r)
			if err != nil {
				p.answer(w, "read", nil, err)
				return
			}
			ctx = p.barrier.WithCoordinator(ctx, claim)
		}
		next.ServeHTTP(w, r.WithContext(ctx))
	})
}

// recoveryPaths do not depend on what the database has lost, so any coordinator may use them while it is being recovered.
var recoveryPaths = protocol.Routes(protocol.DuringRecovery)

// requireStore answers 503 in place of next, unless the database is the registered one, and current.
func (p *Participant) requireStore(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == protocol.Probe || r.URL.Path == protocol.Effects { // They do not use the database.
			next.ServeHTTP(w, r)
			return
		}
		w, r = exchangeClaims(w, r)
		claim, err := hearRequest(p.barrier, p.database, r)
		if err == nil && r.URL.Path == storecheck.Path {
			p.serveStore(w, r, claim)
			return
		}
		if err == nil {
			err = p.admitRequest(r, claim)
		}
		if err != nil {
			p.answer(w, r.URL.Path, nil, err)
			return
		}
		next.ServeHTTP(w, r)
	})
}

func (p *Participant) admitRequest(r *http.Request, claim *storecheck.Claim) error {
	ctx := r.Context()
	// The CLI sends no claim either, but it does not vouch for the database as an older coordinator's announcement or check-back does.
	fromCoordinator := claim != nil || r.URL.Path == protocol.Homes || r.Header.Get(barrier.HeaderEpoch) != ""
	if fromCoordinator {
		ctx = p.barrier.WithCoordinator(ctx, claim)
	}
	err := p.barrier.CheckStore(ctx)
	problem, ok := errors.AsType[*storecheck.Problem](err)
	switch {
	case !ok:
		return err
	case problem.Cause == storecheck.Unconfirmed && !fromCoordinator: // The CLI cannot meet the challenge, and must work without coordinators.
		return nil
	case problem.Cause == storecheck.Recovering && (claim != nil && claim.Recovery || slices.Contains(recoveryPaths, r.URL.Path) || enablesHistory(r)):
		return nil
	}
	return err
}

func enablesHistory(r *http.Request) bool {
	return r.URL.Path == history.Path && r.URL.Query().Get("do") == history.DoEnable
}

func (p *Participant) serveStore(w http.ResponseWriter, r *http.Request, claim *storecheck.Claim) {
	if r.Method != http.MethodPost {
		http.Error(w, "use POST", http.StatusMethodNotAllowed)
		return
	}
	var in storecheck.Request
	var report storecheck.Report
	err := readJSON(w, r, &in)
	if err == nil && in.Do == storecheck.DoHomes {
		err = p.resetHomes(r.Context(), in.Homes)
		in.Do = storecheck.DoCheck
	}
	if err == nil {
		report, err = p.barrier.ServeStore(r.Context(), in, claim)
	}
	p.answer(w, "store", report, err)
}

func (p *Participant) resetHomes(ctx context.Context, homes []storecheck.Home) error {
	if keeper, ok := p.movable.(historyKeeper); ok {
		return keeper.ResetHomes(ctx, homes)
	}
	return p.barrier.ResetHomes(ctx, homes, p.take(ctx), nil)
}
