package participantstore

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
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

// meetingKey marks the context of meet's own requests. Their answers still have the challenge.
type meetingKey struct{}

// meet reports whether it has met a challenge. The work begins after the challenge was made, and continues if the caller leaves.
func (w *Witness) meet(ctx context.Context, id, endpoint, challenge string) (met bool, _ error) {
	if ctx.Value(meetingKey{}) != nil {
		return false, nil
	}
	result := w.consulting.DoChan(challenge, func() (any, error) {
		ctx, cancel := context.WithTimeout(context.WithValue(context.WithoutCancel(ctx), meetingKey{}, true), 2*consultTimeout+checkTimeout)
		defer cancel()
		if w.hasMet(id, challenge) {
			return true, nil
		}
		entered, err := w.enter(ctx, id, endpoint)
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
func (w *Witness) enter(ctx context.Context, id, endpoint string) (entered bool, _ error) {
	reachable, err := w.consult(ctx)
	if err != nil {
		return false, err
	}
	token := rand.Text()[:16]
	var report storecheck.Report
	for _, request := range []storecheck.Request{{Do: storecheck.DoCheck}, {Do: storecheck.DoLeaveToken, Token: token}} {
		if report, err = w.Ask(ctx, endpoint, request); err != nil || report.Identity.ID != id || refused(report.Problem) {
			return false, err
		}
	}
	w.Entered(storecheck.Position{ID: id, Generation: report.Identity.Generation, Lanes: map[string]int64{token: 1}})
	if err := w.Save(ctx); err != nil { // A coordinator that restarts must still require the token.
		return false, err
	}
	return true, w.announce(ctx, reachable, w.Position(id))
}

func refused(problem *storecheck.Problem) bool {
	return problem != nil && problem.Cause != storecheck.Unconfirmed && problem.Cause != storecheck.Recovering
}

// announce calls Entered at every coordinator that answers, and learns what each of them knows.
func (w *Witness) announce(ctx context.Context, addresses []string, position storecheck.Position) error {
	body, err := json.Marshal(position)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, consultTimeout)
	defer cancel()
	var all sync.WaitGroup
	for _, address := range addresses {
		all.Go(func() {
			err := w.learnFromPeer(ctx, http.MethodPost, address, body)
			if adminclient.HasStatus(err, http.StatusUnauthorized, http.StatusForbidden) {
				w.Log.Warn("could not tell a coordinator that a participant has connected; coordinators need the operator role", "err", err)
			} else if err != nil {
				w.Log.Debug("could not tell a coordinator that a participant has connected", "err", err)
			}
		})
	}
	all.Wait()
	return nil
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
