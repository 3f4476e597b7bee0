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
	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// This file carries the claims of package storecheck between HTTP and the barrier.

// claimExchange is the response to a request with claims. It adds the answers to the header, which is sent after all commits.
type claimExchange struct {
	http.ResponseWriter
	// header is the request's first value of storecheck.Header.
	header string

	mu      sync.Mutex
	answers map[*barrier.Barrier]func() storecheck.Claim
}

type claimExchangeKey struct{}

// exchangeClaims prepares a request for hear.
func exchangeClaims(w http.ResponseWriter, r *http.Request) (http.ResponseWriter, *http.Request) {
	if r.Context().Value(claimExchangeKey{}) != nil {
		return w, r
	}
	x := &claimExchange{ResponseWriter: w, header: r.Header.Get(storecheck.Header)}
	return x, r.WithContext(context.WithValue(r.Context(), claimExchangeKey{}, x))
}

func (x *claimExchange) WriteHeader(status int) {
	x.addAnswers()
	x.ResponseWriter.WriteHeader(status)
}

func (x *claimExchange) Write(body []byte) (int, error) {
	x.addAnswers()
	return x.ResponseWriter.Write(body)
}

// Unwrap is for http.ResponseController.
func (x *claimExchange) Unwrap() http.ResponseWriter { return x.ResponseWriter }

func (x *claimExchange) addAnswers() {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, answer := range x.answers {
		x.Header().Add(storecheck.Header, answer().String())
	}
	clear(x.answers)
}

// readClaim gives a call that came alone the claim of its request.
func readClaim(ctx context.Context, call *barrier.Call) error {
	if x, ok := ctx.Value(claimExchangeKey{}).(*claimExchange); ok {
		return call.ReadClaim(x.header)
	}
	return nil
}

// hear passes a claim to the barrier, and arranges for its answer.
func (p *Participant) hear(ctx context.Context, claim *storecheck.Claim) {
	answer := p.barrier.HearClaim(claim)
	x, ok := ctx.Value(claimExchangeKey{}).(*claimExchange)
	if !ok {
		return
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.answers == nil {
		x.answers = map[*barrier.Barrier]func() storecheck.Claim{}
	}
	x.answers[p.barrier] = answer
}

// hearJobs must run before the jobs are queued. The calls of a batch usually share one claim.
func (p *Participant) hearJobs(jobs []*job) {
	var last *storecheck.Claim
	for _, j := range jobs {
		if claim := j.call.ClaimFor(p.database); claim != nil && claim != last {
			p.hear(j.ctx, claim)
			last = claim
		}
	}
}

// hearRequest returns the request's claim for this database, or nil if it has none.
func (p *Participant) hearRequest(r *http.Request) (*storecheck.Claim, error) {
	for _, text := range r.Header.Values(storecheck.Header) {
		claim, err := storecheck.ParseClaim(text)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", barrier.ErrInvalid, err)
		}
		if claim.Database == p.database {
			p.hear(r.Context(), &claim)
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
			claim, err := p.hearRequest(r)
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
var recoveryPaths = []string{"/lockstep/state", "/lockstep/homes", "/lockstep/fence", "/lockstep/risk", "/lockstep/definitions", formatPath}

// requireStore answers 503 in place of next, unless the database is the registered one, and current.
func (p *Participant) requireStore(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/lockstep/probe" || r.URL.Path == "/lockstep/effects" { // They do not use the database.
			next.ServeHTTP(w, r)
			return
		}
		w, r = exchangeClaims(w, r)
		claim, err := p.hearRequest(r)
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
	fromCoordinator := claim != nil || r.URL.Path == "/lockstep/homes" || r.Header.Get(barrier.HeaderEpoch) != ""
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
