package barrier

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/lockstep-tx/lockstep/participants/internal/bulk"
	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// This file has the requests of package storecheck, and the checks for reads. storeguard.go has the argument.

// ErrNoStoreTable means that the database user may not use lockstep_store, so the database cannot be registered. HTTP 501.
var ErrNoStoreTable = errors.New("run the migration, and grant SELECT, INSERT and UPDATE on lockstep_store")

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
	b.store.hear(claim)
	return func() storecheck.Claim { return b.store.answer(claim.ID) }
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
	g, err := b.guardStore(ctx)
	return func(tx *sql.Tx) error { return g.check(ctx, tx) }, err
}

func (g *storeGuard) check(ctx context.Context, q bulk.Querier) error {
	if err := g.read(ctx, q); err != nil {
		return err
	}
	claim, fromCoordinator := ctx.Value(coordinatorKey{g.b}).(*storecheck.Claim)
	return untrusted(g.problem(claim, fromCoordinator))
}

// ServeStore carries out a request of package storecheck, except DoHomes. claim, which may be nil, must have been heard.
func (b *Barrier) ServeStore(ctx context.Context, in storecheck.Request, claim *storecheck.Claim) (report storecheck.Report, _ error) {
	g, err := b.readForRequest(ctx, in.Token)
	if err != nil {
		return report, err
	}
	switch stored := g.found.identity; in.Do {
	case storecheck.DoCheck:
		expected := stored.ID
		if claim != nil {
			expected = claim.ID
		}
		b.store.expect(expected)
		err = b.markIfBehind(ctx, g, expected)
	case storecheck.DoBind:
		err = b.bind(ctx, g, in.Identity)
	case storecheck.DoLeaveToken:
		if err = CheckID("token", in.Token, 64); err == nil {
			_, err = b.db.ExecContext(ctx, b.insertNew("store (name, commits, written_ms, detail)", b.tuples(1, 4)), in.Token, 1, 0, "")
		}
	case storecheck.DoFindToken:
		report.Found = g.found.lanes[in.Token] > 0
	case storecheck.DoBegin:
		err = b.beginRecovery(ctx, g, in.Identity)
	case storecheck.DoFinish:
		err = b.finishRecovery(ctx, g, in.Identity, claim)
	default:
		err = fmt.Errorf("%w: do: %.40q is not an action", ErrInvalid, in.Do)
	}
	if err == nil && in.Do != storecheck.DoCheck {
		g, err = b.readForRequest(ctx, "")
	}
	if err != nil {
		return report, err
	}
	if claim == nil {
		g.expected = g.found.identity.ID
	}
	report.Identity, report.Problem = g.found.identity, g.problem(claim, false)
	return report, nil
}

// readForRequest reads the table, also if the database is not registered. token may be "".
func (b *Barrier) readForRequest(ctx context.Context, token string) (*storeGuard, error) {
	want, _ := b.store.requirement()
	found, err := b.readStore(ctx, Reading(b.db), append(want.lanes(), token))
	if lacksStoreTable(err) {
		return nil, fmt.Errorf("%w: %w", ErrNoStoreTable, err)
	}
	return &storeGuard{b: b, requirement: want, found: &found}, err
}

// markIfBehind stores the verdict, so that it outlasts this process and stops the others.
// A foreign database is not marked: it may be the right one for its own region.
func (b *Barrier) markIfBehind(ctx context.Context, g *storeGuard, id string) (err error) {
	marked := g.found.identity
	problem := storecheck.Judge(marked, g.found.lanes, g.of(id))
	if problem == nil || problem.Cause != storecheck.Behind || marked.Mark == storecheck.Behind {
		return nil
	}
	if marked.IntactMillis, err = b.intactUntil(ctx, *g.found, g.of(id)); err != nil {
		return err
	}
	marked.Mark = storecheck.Behind
	marked.Detail = problem.Detail
	if err := b.replaceIdentity(ctx, *g.found, marked); err != nil {
		return fmt.Errorf("%s, and could not be marked: %w", problem.Detail, err)
	}
	return nil
}

func checkIdentity(identity storecheck.Identity) error {
	if identity.Generation < 1 {
		return fmt.Errorf("%w: identity.generation must be positive", ErrInvalid)
	}
	return CheckID("identity.id", identity.ID, 64)
}

// bind gives the database an identity unless it has one. Either way, it fails unless the database user may raise lanes.
func (b *Barrier) bind(ctx context.Context, g *storeGuard, identity storecheck.Identity) error {
	if err := checkIdentity(identity); err != nil {
		return err
	}
	_, err := b.db.ExecContext(ctx, "UPDATE "+b.storeTable.Name+" SET commits = commits WHERE 1 = 0")
	if err == nil && g.found.detail == "" {
		err = b.replaceIdentity(ctx, *g.found, identity)
	}
	if lacksStoreTable(err) {
		return fmt.Errorf("%w: %w", ErrNoStoreTable, err)
	}
	return err
}

func (b *Barrier) beginRecovery(ctx context.Context, g *storeGuard, next storecheck.Identity) (err error) {
	stored := g.found.identity
	if err := checkIdentity(next); err != nil || stored.ID == next.ID && stored.Generation >= next.Generation {
		return err
	}
	if next.IntactMillis, err = b.intactUntil(ctx, *g.found, g.of(stored.ID)); err != nil {
		return err
	}
	next.Mark = storecheck.Recovering
	if err := b.replaceIdentity(ctx, *g.found, next); err != nil {
		return err
	}
	b.store.expect(next.ID)
	return nil
}

func (b *Barrier) finishRecovery(ctx context.Context, g *storeGuard, recovered storecheck.Identity, claim *storecheck.Claim) error {
	stored, problem := g.found.identity, g.problem(claim, false)
	switch {
	case stored.ID != recovered.ID || stored.Generation != recovered.Generation:
		return fmt.Errorf("%w: the database has changed since this recovery began", ErrRefused)
	case problem == nil:
		return nil
	case problem.Cause != storecheck.Recovering:
		return untrusted(problem)
	}
	stored.Mark = ""
	stored.IntactMillis = 0
	if err := b.replaceIdentity(ctx, *g.found, stored); err != nil {
		return err
	}
	// A backup from the middle of the recovery must not pass for a later one.
	return (&cleaning{b: b}).inTx(ctx, func(*sql.Tx) error { return nil })
}

// Recovering reports whether the database is being recovered, as tx sees it. Its homes then take copied postings, as replicas do.
func (b *Barrier) Recovering(ctx context.Context, tx *sql.Tx) (bool, error) {
	if want, _ := b.store.requirement(); !want.applies() {
		return false, nil
	}
	found, err := b.readStore(ctx, tx, nil)
	return found.identity.Mark == storecheck.Recovering, err
}
