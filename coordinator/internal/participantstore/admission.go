package participantstore

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// This file decides whether an entry must wait for the coordinators that have not heard of it.
//
// A database records the one server that is admitted for it, and its participant takes calls on no other. A copy has that record too,
// but runs on a server with another name. If a process only restarts, its server is the admitted one. No second copy has then
// appeared, so it need not wait.

// errUnnamedServer means that a database cannot record its server. Each of its entries then waits.
var errUnnamedServer = errors.New("the participant cannot name its database server; on Redis, allow it the command INFO")

// mayBeCopy reports whether the server in a report may have a second copy of the database.
func (w *Witness) mayBeCopy(report storecheck.Report) bool {
	return report.NewServer && !w.TrustNewServers
}

// admit records the server in a report. It returns a later report.
func (w *Witness) admit(ctx context.Context, endpoint string, report storecheck.Report) (storecheck.Report, error) {
	if !report.NewServer {
		return report, nil
	}
	request := storecheck.Request{Do: storecheck.DoAdmit, Server: report.Server}
	if w.TrustNewServers { // This also lets several servers of one cluster take calls at the same time.
		request.Server = storecheck.AnyServer
	}
	return w.Ask(ctx, endpoint, request)
}

// AdmitServer admits the server that a database's endpoint uses now. It is for an operator who knows that the previous server has stopped.
func (w *Witness) AdmitServer(ctx context.Context, endpoint string) error {
	ctx = context.WithValue(ctx, meetingKey{}, true)
	found, err := w.Ask(ctx, endpoint, storecheck.Request{Do: storecheck.DoCheck})
	if err != nil {
		return err
	}
	admitted, err := w.admit(ctx, endpoint, found)
	if err == nil && admitted.NewServer && admitted.Server == found.Server {
		return errUnnamedServer
	}
	return err
}

// requireHeard returns a *storecheck.Problem if a coordinator that may call the database has not heard of its entry.
func (w *Witness) requireHeard(ctx context.Context, id string, missing unheard) error {
	awaited, unread := missing.all(), ""
	if len(awaited) > 0 && w.Serving != nil {
		ctx, cancel := context.WithTimeout(ctx, consultTimeout)
		defer cancel()
		if serving, err := w.servingAmong(ctx, id, missing); err != nil {
			w.Log.Debug("could not read whether a silent region still has slots", "err", err)
			unread = ", and the arbiter does not answer either"
		} else {
			awaited = serving
		}
	}
	if len(awaited) == 0 {
		w.setWaiting(id, nil)
		return nil
	}
	problem := &storecheck.Problem{Cause: storecheck.NewServer, Detail: fmt.Sprintf(
		"its database server is new or has restarted, so it may be a copy of one that is still in use; it waits for the coordinators of %s%s",
		strings.Join(awaited, " and "), unread)}
	w.setWaiting(id, problem)
	return problem
}

// servingAmong returns the silent regions that a database must wait for.
func (w *Witness) servingAmong(ctx context.Context, id string, missing unheard) ([]string, error) {
	serves, err := w.Serving(ctx)
	if err != nil {
		return nil, err
	}
	if needsNone, err := w.needsNoConsent(ctx, id, serves); needsNone || err != nil {
		return nil, err
	}
	return missing.regions(serves), nil
}

// requireListening is requireHeard for an announcement without a new token.
func (w *Witness) requireListening(ctx context.Context, consulted consultation, id string) error {
	// A partition can last, and each announcement makes the coordinators repeat their requests in flight.
	if err := w.requireHeard(ctx, id, consulted.silent()); err != nil {
		return err
	}
	missing, _, err := w.announce(ctx, consulted, w.Position(id))
	if err != nil {
		return err
	}
	return w.requireHeard(ctx, id, missing)
}

// requireTokenKnown is requireHeard for a token that was announced.
//
// A region without slots is not awaited, but it must know the token before it gets any. The token therefore goes to the arbiter
// before the slots' owners are read. An operation that moves slots is recorded before it reads the tokens (Relay).
// Either this entry sees that operation, and awaits its target, or the operation sees the token.
func (w *Witness) requireTokenKnown(ctx context.Context, token storecheck.Position, missing unheard) error {
	if len(missing.all()) > 0 && w.Serving != nil {
		if err := w.storeToken(ctx, token); err != nil {
			return err
		}
	}
	return w.requireHeard(ctx, token.ID, missing)
}

// regions returns those that serve a slot whose holder has not heard.
func (u unheard) regions(serves func(region string, n int) bool) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(u)), func(region string) bool {
		return !slices.ContainsFunc(u[region], func(n int) bool { return serves(region, n) })
	})
}

func (u unheard) all() []string { return u.regions(func(string, int) bool { return true }) }

func (w *Witness) setWaiting(id string, problem *storecheck.Problem) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if d := w.known[id]; d != nil {
		d.waiting = problem
	}
}

// waitingOf returns why a database's last entry has failed to admit its server, or nil.
func (w *Witness) waitingOf(id string) *storecheck.Problem {
	w.mu.Lock()
	defer w.mu.Unlock()
	if d := w.known[id]; d != nil {
		return d.waiting
	}
	return nil
}
