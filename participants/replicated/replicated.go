// Package replicated keeps a participant's accounts in every region.
//
// The author describes each branch as pure functions over an account's state, and says how to read and write that state.
// The package supplies holds, replication, handover, the at-risk policy, and drift inspection and repair.
// See docs/replicated-accounts.md and the program in the example directory.
package replicated

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"reflect"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/internal/projection"
	"github.com/lockstep-tx/lockstep/participants/internal/wholebatch"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
)

// Table connects the package to the author's storage. S is the state of one account and must survive a round trip through
// encoding/json. Name, ListQuery and a way to read and to write are required.
// The functions use only tx and take no locks: the package serializes each account.
type Table[S any] struct {
	// Name separates participants that share a database. It is stored, so it must never change.
	Name string
	// Read returns an account's state, or sql.ErrNoRows.
	Read func(ctx context.Context, tx *sql.Tx, id string) (S, error)
	// Insert stores a new account. Update replaces the state of an existing account.
	Insert, Update func(ctx context.Context, tx *sql.Tx, id string, state S) error
	// ReadAll and WriteAll are optional, and replace the functions above. They let a batch of calls read and write all of its
	// accounts with one statement each. The ids are distinct and sorted. ReadAll leaves out the accounts that have no row.
	// With WriteAll, a batch also keeps each state decoded between calls, so the functions must treat a nil map or slice like an empty one.
	ReadAll  func(ctx context.Context, tx *sql.Tx, ids []string) (map[string]S, error)
	WriteAll func(ctx context.Context, tx *sql.Tx, rows []Row[S]) error
	// ListQuery is a SQL query that selects the id of every account. It is read in pages by id, so the id needs an index.
	ListQuery string
	// Balances is an optional SQL condition on the column id, such as "id < 'order'". The background scanner checks the accounts
	// that match about every minute, and the others only in its slow pass. Use it to leave out finished orders. By default all match.
	Balances string
	// ReadEncoded is optional, for a table that stores each state as its JSON. It returns those texts for the accounts of Balances
	// from one id to another, inclusive. The scanner then decodes only the rows whose text is missing or differs from their record.
	ReadEncoded func(ctx context.Context, db *sql.DB, first, last string) (map[string]string, error)
	// OpenOnUse opens an account with the zero state when a branch first names it. Use it instead of Open, not with it.
	OpenOnUse bool
	// RequireComplete is for accounts that must never be judged by an outdated state, such as versioned documents.
	// While an account is blocked because it lacks a committed change, every try waits, not only debits, and Read reports no home.
	RequireComplete bool
	// StrictPayloads makes a call wait while its payload has a value in a field that this program does not know.
	// Otherwise the field is ignored, and regions diverge if another one's program uses it.
	StrictPayloads bool
	// StrictTries is StrictPayloads, except that such a try fails at once, and so aborts its transaction.
	// It also fails a repeated try whose payload differs in any field from that of the hold, and a try that is not routed by its account.
	StrictTries bool
	// Conserved has the quantities, by name, whose totals a transaction must not change.
	// Services that move a quantity between them must give it the same name.
	Conserved map[string]Quantity[S]
	// Erase clears the personal data in a closed account's state; see Branch.Closes. It must assign constants, and only to fields
	// on which no amount depends. Once it is set, older releases of this package refuse the database.
	Erase func(state *S)
	// Retain is optional. It gets postings that are old enough to be compacted, and returns those that must stay for now.
	// It runs outside any transaction.
	Retain func(ctx context.Context, old []Posting) ([]Posting, error)
	// Posted is optional. It gets the branches that a local transaction posts, in homes and replicas, and can append history rows
	// in that transaction. A repair may pass a branch again, so make its gid and branch id the row's key, and skip a row that exists.
	Posted func(ctx context.Context, tx *sql.Tx, branches []PostedBranch) error
	// RequireReservations fails the try of a debit whose Try changes nothing, because concurrent tries could then spend the same funds.
	// Otherwise the first such try of each branch logs a warning.
	RequireReservations bool
	// CheckEveryPosting compares each posting with its account's history, so that none is repeated after its rows were deleted by SQL.
	// Otherwise an account with a long or compacted history compares only the possible repeats, and New logs a warning.
	// Such an account's confirms may then wait for a read of that history; see "Lost rows" in docs/reference/replicated-sdk.md.
	CheckEveryPosting bool
	// Columns is optional, for a table with columns that are derived from the state. It returns an account's columns as they are
	// stored, and as they should be for a state. A drift finding then names the column. It runs only for a row that differs.
	Columns func(ctx context.Context, tx *sql.Tx, id string, state S) (stored, expected map[string]any, err error)
	// Projection is for lockstep-participants sidecar; leave it nil. It replaces ListQuery and the functions that write.
	Projection projection.Table[S]
}

// Posting is a branch that this region has confirmed or applied.
type Posting struct {
	barrier.BranchKey
	branch.Held
	// Name is the name under which Handle serves the branch.
	Name string
}

// Row is an account that Table.WriteAll must store.
type Row[S any] struct {
	ID    string
	State S
	// New means that the table has no row for the account yet.
	New bool
}

// Branch is a TCC branch that changes one account. P is its JSON payload.
//
// The functions run in every region, several times per call, and must depend only on their arguments. Regions receive
// transactions in different orders, so the changes must commute: add and subtract, do not assign.
type Branch[S, P any] struct {
	// Effect returns the account and amount of a payload. The at-risk policy applies if Debit is set. Required.
	Effect func(payload P) branch.Held
	// Check decides whether a try may proceed. Any error refuses the try. Required for debits.
	// It does not run when a replica applies a committed transaction.
	Check func(state S, payload P) error
	// Try reserves, Confirm completes the reservation, and Cancel exactly undoes Try.
	// Confirm is required. Try and Cancel may be nil if there is nothing to reserve.
	Try, Confirm, Cancel func(state *S, payload P)
	// Covers reports whether a hold also reserves everything for a repeat of its try, whose Try would leave another state.
	// Set it if Try stores a part of the payload that reserves nothing, such as a time. Check must still accept the repeat.
	Covers func(held, repeat P) bool
	// Closes makes the branch close its account in every region. Later tries are refused, Table.Erase is applied to every copy of
	// the state, and the other branches' payloads are deleted. This branch's payload should have no personal data.
	Closes bool
	// ClosesIf is Closes for only some payloads.
	ClosesIf func(payload P) bool
	// RequireGlobal refuses a try unless its transaction has global durability.
	RequireGlobal bool
}

// Accounts are the replicated accounts of one participant. They are safe for concurrent use after all Handle calls.
type Accounts[S any] struct {
	participant *branch.Participant
	store       *store
	erases      bool
	conserved   *map[string]Quantity[S] // A pointer keeps the type comparable.
}

// New creates the package's tables if they are missing and makes p a replicated participant.
// Call it once per participant, before serving. Do not call p.Move.
func New[S any](ctx context.Context, p *branch.Participant, t Table[S]) (*Accounts[S], error) {
	writesAndLists := (t.WriteAll != nil || t.Insert != nil && t.Update != nil) && t.ListQuery != ""
	if t.ReadAll == nil && t.Read == nil || !writesAndLists && t.Projection == nil {
		return nil, errors.New("replicated: Table requires Read or ReadAll, Insert and Update or WriteAll, and ListQuery")
	}
	if p.Moves() {
		return nil, fmt.Errorf("replicated: table %q cannot be added, because the participant already has accounts; use one state type for both tables, or a second participant with its own database", t.Name)
	}
	if err := errors.Join(barrier.CheckID("Table.Name", t.Name, maxNameBytes), checkFields[S](), checkQuantities(t.Conserved)); err != nil {
		return nil, fmt.Errorf("replicated: %w", err)
	}
	s := &store{name: t.Name, barrier: p.Barrier(), dialect: sqldb.Dialect{Dialect: p.Barrier().Dialect()}, table: t, listQuery: t.ListQuery, requireComplete: t.RequireComplete}
	s.projection = t.Projection
	s.reuseValues = t.WriteAll != nil || t.Projection != nil || !hasReferences(reflect.TypeFor[S]())
	s.fields = fieldsOf(reflect.TypeFor[S]())
	s.strictPayloads = t.StrictPayloads || t.StrictTries
	s.strictTries = t.StrictTries
	s.histories, s.limits = newHistoryCache(), defaultReadLimits
	s.answered = s.newAnsweredReads()
	s.retain = t.Retain
	s.posted = t.Posted
	s.requireReservations = t.RequireReservations
	s.checkEveryPosting = t.CheckEveryPosting
	s.balances = t.Balances
	s.readEncoded = t.ReadEncoded
	if t.Columns != nil {
		s.columns = func(ctx context.Context, tx *sql.Tx, id, encoded string) (stored, expected map[string]any, err error) {
			state, err := decode[S](encoded)
			if err != nil {
				return nil, nil, err
			}
			return t.Columns(ctx, tx, id, state)
		}
	}
	if t.OpenOnUse {
		var err error
		if s.initial, err = encode(new(S)); err != nil {
			return nil, fmt.Errorf("replicated: %w", err)
		}
	}
	if err := s.migrate(ctx); err != nil {
		return nil, fmt.Errorf("replicated: %w", err)
	}
	if err := s.migrateDefinitions(ctx); err != nil {
		return nil, fmt.Errorf("replicated: %w", err)
	}
	if err := s.migrateHistory(ctx); err != nil {
		return nil, fmt.Errorf("replicated: %w", err)
	}
	if err := s.migrateWaiting(ctx); err != nil {
		return nil, fmt.Errorf("replicated: %w", err)
	}
	if t.Erase != nil {
		_, err := s.definitions.Available(ctx, s.barrier.DB()) // A closing call cannot look for that table.
		if err := errors.Join(err, s.markFolded(ctx)); err != nil {
			return nil, fmt.Errorf("replicated: Table.Erase: %w", err)
		}
	}
	s.warnOfUncheckedReruns()
	p.Move(s)
	return &Accounts[S]{participant: p, store: s, erases: t.Erase != nil, conserved: &t.Conserved}, nil
}

// Handle serves b under name, as branch.HandleTCC does. The name is stored with each call, so it must never change.
// Handle panics if the name is invalid or taken, or if a required function is missing.
func Handle[S, P any](a *Accounts[S], name string, b Branch[S, P]) {
	if b.Effect == nil || b.Confirm == nil || (b.Try == nil) != (b.Cancel == nil) {
		panic(fmt.Sprintf("replicated: branch %q requires Effect, Confirm, and both or neither of Try and Cancel", name))
	}
	if b.mayClose() && !a.erases {
		panic(fmt.Sprintf("replicated: branch %q closes accounts, which requires Table.Erase", name))
	}
	a.store.handlers = append(a.store.handlers, namedHandler{name, b, fieldsOf(reflect.TypeFor[P]()), changesOf(*a.conserved, name, b)})
	serve := func(ctx context.Context, tx *sql.Tx, call *barrier.Call, payload P) error {
		results, err := a.store.RunBatch(ctx, tx, []wholebatch.Call{{Call: call, Branch: name, Payload: payload}})
		return cmp.Or(err, results[0])
	}
	branch.HandleTCC(a.participant, name, branch.TCC[P]{
		Try: serve, Confirm: serve, Apply: serve, Cancel: serve,
		Effect: func(payload P) ([]branch.Held, error) {
			effect, err := b.effect(payload)
			return []branch.Held{effect}, err
		},
	})
}

// Open opens an account and replicates the opening. A repeat with the same state, in any region, changes nothing, even after
// payments. If the author's table already has the account with this state, Open adopts the row.
// It returns barrier.ErrRefused if the account was opened with another state, or if the row to adopt differs.
// That includes a refusal by the account's home, if it arrives while Open waits for replication.
// Under --survive region, it returns branch.ErrUnconfirmed unless every region that could take over has the opening.
func (a *Accounts[S]) Open(ctx context.Context, id string, state S) error {
	if err := barrier.CheckID("account", id, maxAccountBytes); err != nil {
		return err
	}
	opening, err := encode(state)
	if err != nil {
		return fmt.Errorf("%w: state of account %q: %w", barrier.ErrInvalid, id, err)
	}
	return a.store.openEverywhere(ctx, id, opening)
}
