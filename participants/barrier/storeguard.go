package barrier

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/bulk"
	"github.com/lockstep-tx/lockstep/region/sqlconn"
	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// This file keeps calls away from a database that is not the registered one, or lacks a commit that it has acknowledged.
//
// No call is answered from such a database, because:
//  1. Every transaction that answers a call raises a lane, also if it only found a row. The answer carries that position, and the
//     coordinator stores it no later than the result of the call.
//  2. Every such transaction first checks what this process has committed, and what coordinators have claimed. It reads that
//     on its own connection, so it makes no difference when the database was replaced.
//  3. A process that reaches a server for the first time also waits until a coordinator has consulted the other witnesses.

// ErrUntrusted means that the database is empty, foreign, older than what it has acknowledged, or not yet checked.
// Nothing was done, and the call is to be repeated. HTTP 503.
var ErrUntrusted = errors.New("the participant cannot use its database")

var errUnconfirmed = &storecheck.Problem{Cause: storecheck.Unconfirmed, Detail: "no coordinator has checked its database since it connected; repeat the request"}

func untrusted(p *storecheck.Problem) error {
	if p == nil {
		return nil
	}
	return fmt.Errorf("%w: %w", ErrUntrusted, p)
}

// storeGuard checks the database for one local transaction.
type storeGuard struct {
	b *Barrier
	requirement
	// found is nil until the table was read. It stays nil if the database is not registered.
	found *storeState
}

// guardStore must be called before the transaction begins.
func (b *Barrier) guardStore(ctx context.Context) (*storeGuard, error) {
	want, loaded := b.store.requirement()
	if !loaded {
		found, err := b.readStore(ctx, Reading(b.db), nil)
		if err != nil && !lacksStoreTable(err) {
			return nil, err
		}
		b.store.load(found.identity.ID)
		want, _ = b.store.requirement()
	}
	return &storeGuard{b: b, requirement: want}, nil
}

// guardCalls is guardStore for a transaction that runs calls. Use enter in it.
//
// On MySQL, a read in the transaction would fix its snapshot before the business code has taken its locks.
// The table is therefore read before the transaction, and again at its commit.
func (b *Barrier) guardCalls(ctx context.Context) (*storeGuard, error) {
	g, err := b.guardStore(ctx)
	if err == nil && b.kind == MySQL {
		err = g.read(ctx, b.db)
	}
	return g, err
}

// enter is dialect.enter for a transaction of guardCalls.
func (g *storeGuard) enter(ctx context.Context, tx *sql.Tx, locks []lock, members []member) (*facts, error) {
	f, err := g.b.dialect.enter(ctx, tx, locks, members)
	if err != nil || g.b.kind == MySQL {
		return f, err
	}
	return f, g.read(ctx, tx)
}

func (g *storeGuard) read(ctx context.Context, q bulk.Querier) error {
	if !g.applies() {
		return nil
	}
	found, err := g.b.readStore(ctx, q, g.lanes())
	if lacksStoreTable(err) {
		return fmt.Errorf("%w: %w", ErrUntrusted, err)
	} else if err != nil {
		return err
	}
	g.found = &found
	return nil
}

// problem judges the database for a request. claim is nil if it has none; olderCoordinator then says whether a coordinator sent it.
func (g *storeGuard) problem(claim *storecheck.Claim, olderCoordinator bool) *storecheck.Problem {
	if g.found == nil {
		return nil
	}
	id := cmp.Or(g.expected, g.found.identity.ID)
	if claim != nil {
		id = claim.ID
	}
	problem := storecheck.Judge(g.found.identity, g.found.lanes, g.of(id))
	if id == "" || problem != nil && problem.Cause != storecheck.Recovering {
		return problem
	}
	state := g.b.store.reached(connection{id, g.found.server}, claim == nil && olderCoordinator)
	if !state.confirmed && (claim != nil || !state.waived) {
		return errUnconfirmed
	}
	return problem
}

// admit returns ErrUntrusted unless a call may run. own has its branch's rows.
func (g *storeGuard) admit(call *Call, own *found) error {
	problem := g.problem(call.claim, call.Fence.given() || call.Apply)
	if problem != nil && problem.Cause == storecheck.Recovering && helpsRecovery(call, own) {
		return nil
	}
	call.recovered = g.found != nil && g.found.identity.Generation > 1
	return untrusted(problem)
}

// helpsRecovery reports whether a call is right whatever the database has lost. A confirm is not, if its try was lost.
func helpsRecovery(call *Call, own *found) bool {
	replayed := call.claim != nil && call.claim.Recovery
	confirmsItsTry := call.Op == OpConfirm && own.rows[OpTry] == OpTry
	return replayed || call.Apply || undoes(call.Op) != "" || confirmsItsTry
}

// current reports whether the database that was read has everything that this process requires of it.
func (g *storeGuard) current() bool {
	if g.found == nil || g.found.identity.ID == "" {
		return false
	}
	id := g.found.identity.ID
	problem := storecheck.Judge(g.found.identity, g.found.lanes, g.of(id))
	state := g.b.store.reached(connection{id, g.found.server}, false)
	return (problem == nil || problem.Cause == storecheck.Recovering) && (state.confirmed || state.waived)
}

// commitCalls commits a transaction of guardCalls.
func (g *storeGuard) commitCalls(ctx context.Context, tx *sqlconn.Tx, wrote bool) error {
	if before := g.found; before != nil && g.b.kind == MySQL {
		wasCurrent := g.current()
		if err := g.read(ctx, tx.Tx); err != nil {
			return err
		}
		if g.found.identity != before.identity || wasCurrent && !g.current() {
			return fmt.Errorf("%w: it changed during the transaction", ErrUntrusted)
		}
	}
	return g.commit(ctx, tx, wrote)
}

// commitChange commits a transaction that runs no calls. It refuses no database: a process must be able to start on one that needs
// recovery, and package branch checks the database before it serves a coordinator's request.
func (g *storeGuard) commitChange(ctx context.Context, tx *sqlconn.Tx) error {
	if err := g.read(ctx, tx.Tx); err != nil {
		return err
	}
	return g.commit(ctx, tx, false)
}

// commit raises a lane if the database is current. That is the last statement, so a lane is locked only during the commit.
func (g *storeGuard) commit(ctx context.Context, tx *sqlconn.Tx, wrote bool) error {
	if !g.current() {
		return g.b.commit(ctx, tx, wrote)
	}
	l := g.b.store.takeLane(g.found.identity)
	if raised, err := g.b.raiseLane(ctx, tx.Tx, l, time.Now().UnixMilli()); err != nil {
		return fmt.Errorf("write table %s: %w", g.b.storeTable.Name, err)
	} else if !raised {
		return fmt.Errorf("%w: it lacks this process's last commit", ErrUntrusted)
	}
	if err := g.b.commit(ctx, tx, true); err != nil {
		return err
	}
	g.b.store.committed(l, g.of(l.id))
	return nil
}
