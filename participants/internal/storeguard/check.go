// Package storeguard keeps calls away from a database that is not the registered one, or lacks a commit that it has acknowledged.
// It is the participant's side of package region/storecheck, for SQL and Redis alike.
//
// No call is answered from such a database, because:
//  1. Every transaction that answers a call raises a lane, also if it only found a row. The answer carries that position, and the
//     coordinator stores it no later than the result of the call.
//  2. Every such transaction first checks what this process has committed, and what coordinators have claimed. It reads that
//     on its own connection, so it makes no difference when the database was replaced.
//  3. A process that reaches a server for the first time also waits until a coordinator has consulted the other witnesses.
//  4. The database takes calls only on the one server that a coordinator has admitted for it.
package storeguard

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/lockstep-tx/lockstep/participants/mutant"
	"github.com/lockstep-tx/lockstep/region/storecheck"
)

var (
	// ErrUntrusted means that the database must not be used. Nothing was done.
	ErrUntrusted = errors.New("the participant cannot use its database")
	// ErrNoTable means that the Table is missing, or that the participant may not use it.
	ErrNoTable = errors.New("the database cannot be checked")

	errUnconfirmed = &storecheck.Problem{Cause: storecheck.Unconfirmed, Detail: "no coordinator has checked its database since it connected; repeat the request"}
)

// Untrusted returns the error for a verdict, or nil.
func Untrusted(p *storecheck.Problem) error {
	if p == nil {
		return nil
	}
	return fmt.Errorf("%w: %w", ErrUntrusted, p)
}

// State is what one atomic read has found.
type State struct {
	Identity storecheck.Identity
	// Stored is the identity's text, or "" if there is none.
	Stored string
	// Lanes and WrittenMillis are by lane.
	Lanes, WrittenMillis map[string]int64
	// Server differs between two copies of the database that run at the same time. It is "" if the server cannot be named.
	Server string
}

func (s *State) serverHash() string {
	sum := sha256.Sum256([]byte(s.Server))
	return hex.EncodeToString(sum[:12])
}

func (s *State) admitted() bool {
	return s.Identity.Server == storecheck.AnyServer || s.Identity.Server == s.serverHash()
}

// SetIdentity decodes the stored identity. A database whose identity is damaged counts as foreign.
func (s *State) SetIdentity(stored string) {
	if s.Stored = stored; json.Unmarshal([]byte(stored), &s.Identity) != nil {
		s.Identity = storecheck.Identity{ID: "(unreadable)"}
	}
}

// ReadFunc reads the identity and some lanes. Its error wraps ErrNoTable if that applies.
type ReadFunc func(ctx context.Context, lanes []string) (State, error)

// Check judges the database for one local transaction.
type Check struct {
	m *Memory
	requirement
	// Found is nil until the database was read. It stays nil if the database is not registered.
	Found *State
}

// Begin must be called before the transaction begins. It reads only the first time.
func (m *Memory) Begin(ctx context.Context, read ReadFunc) (*Check, error) {
	want, loaded := m.requirement()
	if !loaded {
		found, err := read(ctx, nil)
		if err != nil && !errors.Is(err, ErrNoTable) {
			return nil, err
		}
		m.load(found.Identity.ID)
		want, _ = m.requirement()
	}
	return &Check{m: m, requirement: want}, nil
}

// Read sets Found if the database is registered.
func (c *Check) Read(ctx context.Context, read ReadFunc) error {
	if !c.applies() {
		return nil
	}
	found, err := read(ctx, c.lanes())
	if errors.Is(err, ErrNoTable) {
		return fmt.Errorf("%w: %w", ErrUntrusted, err)
	} else if err != nil {
		return err
	}
	c.Found = &found
	return nil
}

// Problem judges the database for a request. claim is nil if it has none; olderCoordinator then says whether a coordinator sent it.
func (c *Check) Problem(claim *storecheck.Claim, olderCoordinator bool) *storecheck.Problem {
	if c.Found == nil {
		return nil
	}
	id := cmp.Or(c.expected, c.Found.Identity.ID)
	if claim != nil {
		id = claim.ID
	}
	problem := judge(c.Found.Identity, c.Found.Lanes, c.of(id))
	if id == "" || problem != nil && problem.Cause != storecheck.Recovering {
		return problem
	}
	state := c.m.reached(connection{id, c.Found.Server}, c.Found, claim == nil && olderCoordinator)
	if !state.confirmed && (claim != nil || !state.waived) {
		return errUnconfirmed
	}
	return problem
}

// Current reports whether the database that was read has everything that this process requires of it.
func (c *Check) Current() bool {
	if c.Found == nil || c.Found.Identity.ID == "" {
		return false
	}
	problem := judge(c.Found.Identity, c.Found.Lanes, c.Required())
	state := c.m.reached(connection{c.Found.Identity.ID, c.Found.Server}, c.Found, false)
	return (problem == nil || problem.Cause == storecheck.Recovering) && (state.confirmed || state.waived)
}

// Required returns the position that the database that was read must have.
func (c *Check) Required() storecheck.Position { return c.of(c.Found.Identity.ID) }

// TakeLane returns the lane that the transaction must raise. The database must be Current.
func (c *Check) TakeLane() Lane { return c.m.takeLane(c.Found.Identity) }

// Committed notes that the transaction has raised its lane.
func (c *Check) Committed(l Lane) { c.m.committed(l, c.Found.Server, c.Required()) }

// GiveBack returns a lane that was certainly not raised. A lane whose commit may have failed is never used again.
func (c *Check) GiveBack(l Lane) {
	c.m.mu.Lock()
	defer c.m.mu.Unlock()
	c.m.free = append(c.m.free, l)
}

// judge is storecheck.Judge, unless a mutant is switched on.
func judge(found storecheck.Identity, lanes map[string]int64, want storecheck.Position) *storecheck.Problem {
	if mutant.On(mutant.TrustRestoredDatabase) {
		want.Lanes = nil
	}
	return storecheck.Judge(found, lanes, want)
}
