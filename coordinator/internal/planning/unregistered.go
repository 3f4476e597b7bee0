package planning

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/internal/text"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/registry"
)

// This file tells a client that its transaction is waiting for an unregistered participant.
//
// The request is not refused. This coordinator's registry may be stale, so an earlier copy of the request may commit elsewhere.
// A branch must also wait for a participant that is registered later.

// registrationGrace is how long a client waits before it is told.
const registrationGrace = 2 * time.Second

// isUnregistered takes a URL and the participant that the registry has for it.
func isUnregistered(url string, p *registry.Participant) bool {
	return p == nil && strings.HasPrefix(url, registry.Scheme)
}

// unregisteredURL returns a URL of the branch that names an unregistered participant, or "".
func unregisteredURL(table *registry.Table, b *txn.Branch) string {
	for _, url := range [...]string{b.Confirm, b.Cancel, b.Try} {
		if p, _ := table.Split(url); isUnregistered(url, p) {
			return url
		}
	}
	return ""
}

// markUnsent sets txn.Branch.Unsent. A stale registry only costs the transaction one more write.
func markUnsent(table *registry.Table, branches []txn.Branch) {
	if table == nil {
		return
	}
	for i := range branches {
		if p, _ := table.Split(branches[i].Try); isUnregistered(branches[i].Try, p) {
			branches[i].Unsent = true
		}
	}
}

// requireRegistered is for a branch whose try the coordinator does not send. Nobody can say whether an unregistered participant holds it.
func requireRegistered(table *registry.Table, b *txn.Branch) error {
	if url := unregisteredURL(table, b); url != "" {
		return fmt.Errorf("%s. Correct the name, or register it and repeat the request", notRegistered(table, b, url))
	}
	return nil
}

func notRegistered(table *registry.Table, b *txn.Branch, url string) string {
	names := text.First(table.All(), func(p registry.Participant) string { return p.Name })
	return fmt.Sprintf("branch %q names the participant %.64q, which is not registered (registered: %s)", string(b.ID), text.Host(url), cmp.Or(names, "none"))
}

// explainingWaits returns next, except that an Execute that is held up by an unregistered participant gets an engine.WaitingError.
func (p *Planner) explainingWaits(next Do) Do {
	return func(ctx context.Context, req engine.Request) (engine.Reply, error) {
		if _, isExecute := req.Event.(txn.Execute); !isExecute {
			return next(ctx, req)
		}
		ctx, cancel := context.WithCancelCause(ctx)
		defer cancel(nil)
		timer := time.AfterFunc(registrationGrace, func() {
			stored, err := next(ctx, engine.Request{Gid: req.Gid, Want: engine.WantAccepted, Tenants: req.Tenants})
			if err != nil {
				p.Log.Debug("could not read a waiting transaction; its client keeps waiting", "gid", req.Gid, "err", err)
			} else if why := waitingFor(p.Participants(), &stored.State, req.Want); why != nil {
				cancel(why)
			}
		})
		defer timer.Stop()
		reply, err := next(ctx, req)
		if why, isWaiting := errors.AsType[engine.WaitingError](context.Cause(ctx)); isWaiting && err != nil {
			return engine.Reply{}, why
		}
		return reply, err
	}
}

// waitingFor returns nil unless a call that the client waits for has failed, and names an unregistered participant.
func waitingFor(table *registry.Table, stored *txn.State, want engine.Want) error {
	isDecided := stored.Phase.Decided()
	if table == nil || want == engine.WantAccepted || isDecided && want == engine.WantDecided {
		return nil
	}
	for i := range stored.Branches {
		b := &stored.Branches[i]
		call, url := &b.One, b.Try
		if isDecided {
			call, url = &b.Two, stored.SecondURL(i)
		}
		if p, _ := table.Split(url); !isUnregistered(url, p) || call.Status != txn.OpPending || call.Fails == 0 || b.Message && want != engine.WantFinished {
			continue
		}
		advice := "Register it, and repeat the same request"
		if !stored.Phase.Commit() { // A corrected copy of a commit would be posted twice.
			advice += ". If the name is misspelled, send the corrected request with a new gid or idempotency key once this transaction is aborting"
		}
		return engine.WaitingError(fmt.Sprintf("%s. Transaction %q is %s, and waits for it. %s", notRegistered(table, b, url), string(stored.Gid), stored.Phase, advice))
	}
	return nil
}
