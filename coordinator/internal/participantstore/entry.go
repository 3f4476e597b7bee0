package participantstore

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// This file admits a participant's process that has reached a database server for the first time. That server may have an exact
// copy of a database that is still in use. No two copies both acknowledge calls, because:
//  1. The process takes no call until a claim carries its challenge.
//  2. Before that, a token is written to the database. Only one copy gets it, and it becomes part of the position.
//  3. Each coordinator that can be reached learns of the token, and returns what it knows, in one step. It then uses no answer to
//     a request that it sent without the token.
//
// An answer that counts is therefore in the position that the process must have, or is from a database that has the token.
// A coordinator that cannot be reached is not awaited, because a promoted standby looks like a copy, and must be able to serve.
// partial.go keeps a record of that.

// meetingKey marks the context of enter's own requests. Their answers still have the challenge.
type meetingKey struct{}

// meet reports whether it has met a challenge. The work begins after the challenge was made, and continues if the caller leaves.
func (w *Witness) meet(ctx context.Context, id, endpoint, challenge string) (met bool, _ error) {
	if ctx.Value(meetingKey{}) != nil {
		return false, nil
	}
	result := w.consulting.DoChan(challenge, func() (any, error) {
		if w.hasMet(id, challenge) {
			return true, nil
		}
		entered, _, err := w.enter(context.WithoutCancel(ctx), id, endpoint)
		if err != nil {
			return false, fmt.Errorf("check the participant's database: %w", err)
		}
		w.mu.Lock()
		defer w.mu.Unlock()
		if d := w.known[id]; d != nil && entered {
			d.met[challenge] = time.Now()
		}
		return entered, nil
	})
	select {
	case done := <-result:
		return done.Val == true, done.Err
	case <-ctx.Done():
		return false, context.Cause(ctx)
	}
}

func (w *Witness) hasMet(id, challenge string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	d := w.known[id]
	return d != nil && !d.met[challenge].IsZero()
}

// enter reports false if the database is refused. Its token is then not required, so that it cannot displace the right one.
// complete means that every region has learned of the token.
func (w *Witness) enter(ctx context.Context, id, endpoint string) (entered, complete bool, _ error) {
	ctx, cancel := context.WithTimeout(context.WithValue(ctx, meetingKey{}, true), 2*consultTimeout+checkTimeout)
	defer cancel()
	consulted, err := w.consult(ctx)
	if err != nil {
		return false, false, err
	}
	token := rand.Text()[:16]
	var report storecheck.Report
	for _, request := range []storecheck.Request{{Do: storecheck.DoCheck}, {Do: storecheck.DoLeaveToken, Token: token}} {
		if report, err = w.Ask(ctx, endpoint, request); err != nil || report.Identity.ID != id || refused(report.Problem) {
			return false, false, err
		}
	}
	w.Entered(storecheck.Position{ID: id, Generation: report.Identity.Generation, Lanes: map[string]int64{token: 1}})
	if err := w.Save(ctx); err != nil { // A coordinator that restarts must still require the token.
		return false, false, err
	}
	missed, err := w.announce(ctx, consulted.reachable, w.Position(id))
	complete = consulted.complete && !missed
	// A database that is being recovered has a new generation, so no other copy can serve beside it.
	if recovering := report.Identity.Mark == storecheck.Recovering; complete || recovering || err != nil {
		return err == nil, complete, err
	}
	w.notePartialEntry(id)
	err = w.Save(ctx)
	return err == nil, false, err
}

func refused(problem *storecheck.Problem) bool {
	return problem != nil && problem.Cause != storecheck.Unconfirmed && problem.Cause != storecheck.Recovering
}

// announce calls Entered at every coordinator that answers, and learns what each of them knows.
// missed means that no coordinator of some other region has answered.
func (w *Witness) announce(ctx context.Context, regions map[string][]string, position storecheck.Position) (missed bool, _ error) {
	body, err := json.Marshal(position)
	if err != nil {
		return false, err
	}
	ctx, cancel := context.WithTimeout(ctx, consultTimeout)
	defer cancel()
	var mu sync.Mutex
	unanswered := maps.Clone(regions)
	delete(unanswered, w.Region)
	var all sync.WaitGroup
	for region, addresses := range regions {
		for _, address := range addresses {
			all.Go(func() {
				switch _, err := w.learnFromPeer(ctx, http.MethodPost, address, body); {
				case adminclient.HasStatus(err, http.StatusUnauthorized, http.StatusForbidden):
					w.Log.Warn("could not tell a coordinator that a participant has connected; coordinators need the operator role", "err", err)
				case err != nil:
					w.Log.Debug("could not tell a coordinator that a participant has connected", "err", err)
				default:
					mu.Lock()
					defer mu.Unlock()
					delete(unanswered, region)
				}
			})
		}
	}
	all.Wait()
	return len(unanswered) > 0, nil
}

// Entered learns a position with a new token. The requests to that database that are in flight will be repeated.
func (w *Witness) Entered(position storecheck.Position) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if d := w.known[position.ID]; d != nil {
		d.entries++
		w.replace(storecheck.Position{}, position)
	}
}

// catchUp consults the witnesses before this coordinator's first request, because it has missed the announcements until then.
func (w *Witness) catchUp(ctx context.Context) {
	if len(w.Bindings()) == 0 {
		return
	}
	w.caughtUp.Do(func() {
		if err := w.Consult(context.WithoutCancel(ctx)); err != nil {
			w.Log.Warn("could not read the participants' positions again; using those from the start", "err", err)
		}
	})
}
