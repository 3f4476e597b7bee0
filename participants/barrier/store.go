package barrier

import (
	"context"
	"database/sql"
	"fmt"
	"sync/atomic"

	"github.com/lockstep-tx/lockstep/participants/internal/bulk"
	"github.com/lockstep-tx/lockstep/participants/internal/storeguard"
	"github.com/lockstep-tx/lockstep/region/sqlconn"
	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// This file has the requests of package storecheck, and the checks for reads. Package storeguard has the argument.

// ErrNoStoreTable means that the database user may not use lockstep_store, so the database cannot be registered. HTTP 501.
var ErrNoStoreTable = fmt.Errorf("%w; run the migration, and grant SELECT, INSERT and UPDATE on lockstep_store", storeguard.ErrNoTable)

// ReadClaim sets what the coordinator knows of the database, from the text of the header storecheck.Header.
// It ignores the claim of a call without an epoch, which any client may send.
func (c *Call) ReadClaim(text string) error {
	if text == "" || !c.Fence.given() {
		return nil
	}
	parsed := lastClaim.Load()
	if parsed == nil || parsed.text != text {
		claim, err := storecheck.ParseClaim(text)
		if err != nil {
			return fmt.Errorf("%w: %w", ErrInvalid, err)
		}
		parsed = &parsedClaim{text, claim}
		lastClaim.Store(parsed)
	}
	c.claim = &parsed.claim
	return nil
}

// lastClaim saves parsing the same claim for every call of a batch.
var lastClaim atomic.Pointer[parsedClaim]

type parsedClaim struct {
	text  string
	claim storecheck.Claim
}

// ClaimFor returns the call's claim if it is about the participant's database with that number. It drops any other.
func (c *Call) ClaimFor(database int) *storecheck.Claim {
	if c.claim != nil && c.claim.Database != database {
		c.claim = nil
	}
	return c.claim
}

// HearClaim makes every later transaction of this process check a coordinator's claim.
// The result returns the answer to it. Call that after the request's transactions have ended.
func (b *Barrier) HearClaim(claim *storecheck.Claim) (answer func() storecheck.Claim) {
	b.store.Hear(claim)
	return func() storecheck.Claim { return b.store.Answer(claim.ID) }
}

// coordinatorKey is the key of a context's *storecheck.Claim for one barrier.
type coordinatorKey struct{ b *Barrier }

// WithCoordinator marks a context as that of a coordinator's request. claim must have been heard, and is nil if the request has none.
func (b *Barrier) WithCoordinator(ctx context.Context, claim *storecheck.Claim) context.Context {
	return context.WithValue(ctx, coordinatorKey{b}, claim)
}

// CheckStore returns ErrUntrusted unless the database is the registered one, and current.
// Call it before work that reads the database outside the barrier and acts on the result.
func (b *Barrier) CheckStore(ctx context.Context) error {
	g, err := b.guardStore(ctx)
	if err != nil {
		return err
	}
	return g.check(ctx, Reading(b.db))
}

// GuardRead is CheckStore for a read-only transaction. Call it before the transaction begins, and its result in it.
func (b *Barrier) GuardRead(ctx context.Context) (check func(*sql.Tx) error, _ error) {
	checkWith, err := b.GuardReads(ctx)
	return func(tx *sql.Tx) error { return checkWith(ctx, tx) }, err
}

// GuardReads is GuardRead with a check that takes its own context, so that sqlconn.ReadAhead can announce it.
func (b *Barrier) GuardReads(ctx context.Context) (check func(context.Context, *sql.Tx) error, _ error) {
	g, err := b.guardStore(ctx)
	return func(ctx context.Context, tx *sql.Tx) error { return g.check(ctx, tx) }, err
}

func (g *storeGuard) check(ctx context.Context, q bulk.Querier) error {
	if err := g.read(ctx, q); err != nil || sqlconn.IsAnnouncing(ctx) {
		return err
	}
	claim, fromCoordinator := ctx.Value(coordinatorKey{g.b}).(*storecheck.Claim)
	return storeguard.Untrusted(g.Problem(claim, fromCoordinator))
}

// ServeStore carries out a request of package storecheck, except DoHomes. claim, which may be nil, must have been heard.
func (b *Barrier) ServeStore(ctx context.Context, in storecheck.Request, claim *storecheck.Claim) (storecheck.Report, error) {
	if b.store.HasRoster {
		return b.store.Serve(ctx, rosterTable{storeTable{b}}, in, claim)
	}
	return b.store.Serve(ctx, storeTable{b}, in, claim)
}

// Recovering reports whether the database is being recovered, as tx sees it. Its homes then take copied postings, as replicas do.
func (b *Barrier) Recovering(ctx context.Context, tx *sql.Tx) (bool, error) {
	if !b.store.Registered() {
		return false, nil
	}
	found, err := b.readStore(ctx, tx, nil)
	return found.Identity.Mark == storecheck.Recovering, err
}
