package participantstore

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// This file admits a participant's process that has reached a database server for the first time. That server may have an exact
// copy of a database that is still in use. No two copies both acknowledge calls, because:
//  1. The process takes no call until a claim carries its challenge, and its server is admitted.
//  2. Before that, a token is written to the database. Only one copy gets it, and it becomes part of the position.
//  3. Each coordinator that holds a slot learns of the token, and returns what it knows, in one step (announce.go). It then uses
//     no answer to a request that it sent without the token.
//
// An answer that counts is therefore in the position that the process must have, or is from a database that has the token.
// Step 3 may miss a coordinator only if the server is not new or has only restarted (roster.go), or if that coordinator has lost its slots (admission.go),
// or if the database is the home of no account (silence.go).
// An operator can be wrong about either, so partial.go keeps a record of each entry that has missed a region.

var errSeveralServers = errors.New("its address leads to more than one database")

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
		entered, err := w.enter(context.WithoutCancel(ctx), id, endpoint, challenge)
		if err != nil {
			return false, fmt.Errorf("check the participant's database: %w", err)
		}
		w.mu.Lock()
		defer w.mu.Unlock()
		if d := w.known[id]; d != nil && entered.isDone {
			d.met[challenge] = time.Now()
		}
		return entered.isDone, nil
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

// entry is the result of enter.
type entry struct {
	// isDone is false if the database is refused. Its token is then not required, so that it cannot displace the right one.
	isDone bool
	// isComplete means that every region has learned of the token, and isHeardByAll that the holder of every slot has.
	isComplete, isHeardByAll bool
}

// enter takes the challenge of the process that enters, or "" to repeat an entry.
func (w *Witness) enter(ctx context.Context, id, endpoint, challenge string) (entry, error) {
	ctx, cancel := context.WithTimeout(context.WithValue(ctx, meetingKey{}, true), 6*consultTimeout+checkTimeout)
	defer cancel()
	consulted, err := w.consult(ctx)
	if err == nil && !consulted.complete { // A database that lacks a checkpoint must not get a token.
		_, err = w.hearArbiter(ctx, id)
	}
	if err != nil {
		return entry{}, err
	}
	report, err := w.Ask(ctx, endpoint, storecheck.Request{Do: storecheck.DoCheck})
	if err != nil || refused(id, report) {
		return entry{}, err
	}
	var vouched string
	if !consulted.complete {
		vouched = w.vouchedServer(ctx, endpoint, report)
	}
	mustWait := func(r storecheck.Report) bool { return w.mayBeCopy(r) && (vouched == "" || r.Server != vouched) }
	if mustWait(report) { // While it must wait anyway, it gets no token. The previous server can then keep serving.
		if err := w.requireListening(ctx, consulted, id); err != nil {
			return entry{}, err
		}
	}
	enrols, hasRoster := report.Identity.Region != "" && challenge != "", report.Roster != nil
	if enrols {
		if _, err := w.Ask(ctx, endpoint, storecheck.Request{Do: storecheck.DoLeaveToken, Token: storecheck.ProcessPrefix + challenge}); err != nil {
			return entry{}, err
		}
	}
	name := rand.Text()[:16]
	if report, err = w.leaveToken(ctx, endpoint, name); err != nil || refused(id, report) {
		return entry{}, err
	}
	token := storecheck.Position{ID: id, Generation: report.Identity.Generation, Lanes: map[string]int64{name: 1}}
	w.Entered(token)
	if err := w.Save(ctx); err != nil { // A coordinator that restarts must still require the token.
		return entry{}, err
	}
	missing, complete, err := w.announce(ctx, consulted, w.Position(id))
	switch home := report.Identity.Region; {
	case err != nil:
	case mustWait(report):
		err = w.requireTokenKnown(ctx, token, missing)
	case w.mayBeCopy(report): // It was vouched for. If it is a clone, the silent regions must refuse its original.
		err = w.storeToken(ctx, token)
	case enrols && hasRoster && home != w.Region && len(missing[home]) > 0: // That region relies on the roster, so it must notice a rollback of it.
		err = w.storeToken(ctx, token)
	}
	if err == nil && len(missing.all()) > 0 {
		report, err = w.checkWithoutRegion(ctx, endpoint, report, mustWait(report))
	}
	if err != nil || refused(id, report) {
		return entry{}, err
	}
	return w.finishEntry(ctx, endpoint, report, complete, missing)
}

func (w *Witness) finishEntry(ctx context.Context, endpoint string, report storecheck.Report, allAnswered bool, missing unheard) (entry, error) {
	result := entry{isDone: true, isHeardByAll: allAnswered && len(missing.all()) == 0}
	result.isComplete = result.isHeardByAll || allAnswered && !report.NewServer
	// A recovery gives a new generation to one server, so no other copy can serve beside that.
	if isOnlyCopy := report.Identity.Mark == storecheck.Recovering && !report.NewServer; !result.isComplete && !isOnlyCopy {
		w.notePartialEntry(report.Identity.ID)
		if err := w.Save(ctx); err != nil {
			return entry{}, err
		}
	}
	if _, err := w.admit(ctx, endpoint, report); err != nil {
		return entry{}, err
	}
	return result, nil
}

// leaveToken returns the report of a server that has the token. One address may lead to several.
func (w *Witness) leaveToken(ctx context.Context, endpoint, token string) (storecheck.Report, error) {
	if _, err := w.Ask(ctx, endpoint, storecheck.Request{Do: storecheck.DoLeaveToken, Token: token}); err != nil {
		return storecheck.Report{}, err
	}
	report, err := w.Ask(ctx, endpoint, storecheck.Request{Do: storecheck.DoFindToken, Token: token})
	if err == nil && !report.Found {
		err = errSeveralServers
	}
	return report, err
}

func refused(id string, report storecheck.Report) bool {
	problem := report.Problem
	return report.Identity.ID != id || problem != nil && problem.Cause != storecheck.Unconfirmed && problem.Cause != storecheck.Recovering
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
