package barrier

import (
	"context"
	"database/sql"
	"fmt"

	"github.com/lockstep-tx/lockstep/participants/internal/bulk"
	"github.com/lockstep-tx/lockstep/participants/internal/storeguard"
	"github.com/lockstep-tx/lockstep/region/sqlconn"
	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// This file checks the database in each local transaction. Package storeguard has the argument.

// ErrUntrusted means that the database is empty, foreign, older than what it has acknowledged, or not yet checked.
// Nothing was done, and the call is to be repeated. HTTP 503.
var ErrUntrusted = storeguard.ErrUntrusted

// storeGuard checks the database for one local transaction.
type storeGuard struct {
	*storeguard.Check
	b *Barrier
	// isReplicated is set only if Check does not read the database.
	isReplicated bool
	// needsLane means that a call was admitted on a registered database.
	needsLane bool
}

// guardStore must be called before the transaction begins.
func (b *Barrier) guardStore(ctx context.Context) (*storeGuard, error) {
	check, err := b.store.Begin(ctx, storeTable{b}.Read)
	return &storeGuard{Check: check, b: b}, err
}

// guardCalls is guardStore for a transaction that runs calls. Use enter in it.
//
// On MySQL, a read in the transaction would fix its snapshot before the business code has taken its locks.
// The table is therefore read before the transaction, and again at its commit.
func (b *Barrier) guardCalls(ctx context.Context, anyUnreplicable bool) (*storeGuard, error) {
	g, err := b.guardStore(ctx)
	if err == nil && anyUnreplicable && !b.store.Registered() { // Another process may have registered the database since this one started.
		g.isReplicated, err = b.IsReplicated(ctx)
	}
	if err == nil && b.kind == MySQL {
		err = g.read(ctx, b.db)
	}
	return g, err
}

// enter is dialect.enter for a transaction of guardCalls.
func (g *storeGuard) enter(ctx context.Context, tx *sql.Tx, locks []lock, members []member) (f *facts, err error) {
	if p, ok := g.b.dialect.(postgres); ok {
		ctx, f, err = p.enterAnnouncing(ctx, tx, locks, members, func(ctx context.Context) error { return g.read(ctx, tx) })
	} else {
		f, err = g.b.dialect.enter(ctx, tx, locks, members)
	}
	if err == nil {
		err = g.b.findPosted(ctx, tx, members, f)
	}
	if err != nil || g.b.kind == MySQL {
		return f, err
	}
	return f, g.read(ctx, tx)
}

func (g *storeGuard) read(ctx context.Context, q bulk.Querier) error {
	return g.Read(ctx, func(ctx context.Context, lanes []string) (storeguard.State, error) {
		return g.b.readStore(ctx, q, lanes)
	})
}

// admit returns ErrUntrusted unless a call may run. own has its branch's rows.
func (g *storeGuard) admit(call *Call, own *found) error {
	problem := g.Problem(call.claim, call.Fence.given() || call.Apply)
	if problem != nil && problem.Cause == storecheck.Recovering && helpsRecovery(call, own) {
		return nil
	}
	g.needsLane = g.needsLane || problem == nil && g.Found != nil && g.Found.Identity.ID != ""
	call.recovered = g.Found != nil && g.Found.Identity.Generation > 1
	call.hasCopies = g.isReplicated || g.Found != nil && g.Found.Identity.Region != ""
	return storeguard.Untrusted(problem)
}

// helpsRecovery reports whether a call is right whatever the database has lost. A confirm is not, if its try was lost.
func helpsRecovery(call *Call, own *found) bool {
	replayed := call.claim != nil && call.claim.Recovery
	confirmsItsTry := call.Op == OpConfirm && own.rows[OpTry] == OpTry
	return replayed || call.Apply || undoes(call.Op) != "" || confirmsItsTry
}

// commitCalls commits a transaction of guardCalls.
func (g *storeGuard) commitCalls(ctx context.Context, tx *sqlconn.Tx, wrote bool) error {
	if before := g.Found; before != nil && g.b.kind == MySQL {
		wasCurrent := g.Current()
		if err := g.read(ctx, tx.Tx); err != nil {
			return err
		}
		if g.Found.Identity != before.Identity || wasCurrent && !g.Current() {
			return fmt.Errorf("%w: it changed during the transaction", ErrUntrusted)
		}
	}
	if willWriteToLog := !wrote && !g.Current(); willWriteToLog {
		if err := g.b.releaseGapLocks(ctx, tx.Tx); err != nil {
			return err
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
	end, err := g.BeginCommit()
	if err != nil {
		return err
	}
	defer end()
	if !g.Current() {
		if g.needsLane {
			return fmt.Errorf("%w: this process must enter it again; repeat the request", ErrUntrusted)
		}
		return g.b.commit(ctx, tx, wrote)
	}
	l := g.TakeLane()
	if err := g.b.raiseLane(ctx, tx.Tx, l); err != nil {
		return fmt.Errorf("write table %s: %w", g.b.storeTable.Name, laneError(err))
	}
	if err := g.b.commit(ctx, tx, true); err != nil {
		return laneError(err)
	}
	g.Committed(l)
	if g.b.kind == PostgreSQL {
		g.ShowRunning(ctx, rosterTable{storeTable{g.b}})
	}
	return nil
}
