// Package store keeps documents and counters as replicated accounts: channel payments, books, messages, settings and day end.
// In the registry, it is the participant named gateway.
//
// A commit is an atomic compare-and-swap of several documents. It has global durability, because the gateway calls external
// channels on the strength of it, and a failover must not forget that.
package store

import (
	"context"
	"crypto/rand"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/internal/bulk"
	"github.com/lockstep-tx/lockstep/participants/internal/outbox"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/listing"
	"github.com/lockstep-tx/lockstep/participants/replicated"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
	"github.com/lockstep-tx/lockstep/region/delay"
)

// Coordinator is the part of client.Client that the store uses.
type Coordinator interface {
	Execute(ctx context.Context, t client.Tx, until client.Until) (client.State, error)
	Read(ctx context.Context, request *client.ReadRequest) ([]*client.AccountValue, error)
}

var (
	// ErrConflict means that a commit changed nothing. Read again and repeat it.
	ErrConflict = errors.New("the transaction was aborted")
	// ErrUnavailable means that a read failed or that the outcome of a commit is unknown.
	ErrUnavailable = errors.New("the records are unavailable")
)

// Store is safe for concurrent use.
type Store struct {
	// Time is the clock of the documents, and of everything that schedules work by them. Tests replace it.
	Time func() time.Time

	name        string // in the participant registry
	coordinator Coordinator
	accounts    *replicated.Accounts[Account]
	barrier     *barrier.Barrier
	db          *sql.DB
	dialect     sqldb.Dialect
	rows        *bulk.Table
	writers     writers

	// These are nil without an Index.
	index            Index
	booked, verified *bulk.Table
	Outbox           *outbox.Outbox

	// These are nil without OpenListing.
	Listing *listing.Index
	itemsOf func(account string, a Account) ([]listing.Item, error)
}

// New creates the tables and registers the branch with p. Without an index, nothing can be booked.
func New(ctx context.Context, name string, p *branch.Participant, c Coordinator, index Index, checkEveryPosting bool) (*Store, error) {
	s := &Store{Time: time.Now, name: name, index: index, coordinator: c, barrier: p.Barrier(), db: p.Barrier().DB(), dialect: sqldb.Dialect{Dialect: p.Barrier().Dialect()}}
	err := s.migrate(ctx)
	if err != nil {
		return nil, err
	}
	table := s.table()
	table.CheckEveryPosting = checkEveryPosting
	if s.accounts, err = replicated.New(ctx, p, table); err != nil {
		return nil, err
	}
	served := Branch
	served.RequireGlobal = index != nil
	replicated.Handle(s.accounts, branchName, served)
	return s, s.openIndex(ctx, p)
}

// ID names an account. It lives in the slot of tag, which may contain only characters that are valid in a gid.
func ID(kind, name, tag string) string { return kind + "/" + name + ":{" + tag + "}" }

// Split reverses ID.
func Split(id string) (kind, name, tag string) {
	kind, rest, _ := strings.Cut(id, "/")
	name, tag, _ = strings.Cut(rest, ":")
	return kind, name, strings.Trim(tag, "{}")
}

// Local returns this region's state of an account, and whether this region is its home.
func (s *Store) Local(ctx context.Context, id string) (Account, bool, error) {
	return s.accounts.Read(ctx, id)
}

// LocalAll is Local for many accounts, from one snapshot.
func (s *Store) LocalAll(ctx context.Context, ids []string) (map[string]replicated.Reading[Account], error) {
	if len(ids) == 0 {
		return nil, nil
	}
	return s.accounts.ReadAll(ctx, ids)
}

// ReadAtHome serves /lockstep/read.
func (s *Store) ReadAtHome(ctx context.Context, keys []string) (map[string]any, error) {
	found := map[string]any{}
	ids, err := s.answerChanged(ctx, keys, found)
	if err != nil {
		return nil, err
	}
	local, err := s.LocalAll(ctx, ids)
	for id, reading := range local {
		if reading.Err != nil {
			return nil, reading.Err
		}
		if reading.Home {
			found[id] = reading.State
		}
	}
	return found, err
}

// Ping returns an error unless this region's coordinator answers and knows the participant. It asks no other region.
func (s *Store) Ping(ctx context.Context) error {
	if _, err := s.coordinator.Read(ctx, &client.ReadRequest{Participant: s.name, EveryRegion: true}); err != nil {
		flag := "--coordinator"
		if dialled, hasAddress := s.coordinator.(interface{ Address() string }); hasAddress {
			flag += " " + dialled.Address()
		}
		return fmt.Errorf("%w, because its %s %s", ErrUnavailable, flag, describePing(status.Convert(err)))
	}
	return nil
}

var notGRPC = regexp.MustCompile(`unexpected HTTP status code|unexpected content-type|looked like an HTTP/1.1|missing selected ALPN|no application protocol`)

func describePing(failure *status.Status) string {
	switch {
	case notGRPC.MatchString(failure.Message()):
		return "does not serve gRPC; give it the coordinators' --grpc-addr"
	case failure.Code() == codes.DeadlineExceeded:
		return "gives no answer; the coordinator or the load balancer there is frozen, overloaded or cut off"
	case strings.HasSuffix(failure.Message(), `EOF"`):
		return "closes new connections, as a load balancer without a ready coordinator does: " + failure.Message()
	}
	return "fails: " + failure.Message()
}

// Read returns accounts from their home regions, in the order of ids.
func (s *Store) Read(ctx context.Context, ids ...string) ([]Account, error) {
	values, err := s.coordinator.Read(ctx, &client.ReadRequest{Participant: s.name, Accounts: ids})
	if err != nil {
		return nil, fmt.Errorf("%w: %s", ErrUnavailable, status.Convert(err).Message())
	}
	accounts := make([]Account, len(ids))
	for n, id := range ids {
		i := slices.IndexFunc(values, func(v *client.AccountValue) bool { return v.GetAccount() == id })
		switch {
		case i >= 0 && values[i].GetError() != "":
			return nil, fmt.Errorf("%w: region %s: %s", ErrUnavailable, values[i].GetRegion(), values[i].GetError())
		case i < 0 || len(values[i].GetValue()) == 0:
			return nil, fmt.Errorf("%w: they are moving to another region or are incomplete after a failover", ErrUnavailable)
		}
		if err := json.Unmarshal(values[i].GetValue(), &accounts[n]); err != nil {
			return nil, fmt.Errorf("decode account %q: %w", id, err)
		}
	}
	return accounts, nil
}

// AbortError is ErrConflict with the aborted transaction.
type AbortError struct{ Transaction client.State }

func (e AbortError) Error() string {
	return fmt.Sprintf("%v: %s", ErrConflict, e.Transaction.GetReason())
}
func (AbortError) Unwrap() error { return ErrConflict }

// Commit applies all changes or none. Each call is a new transaction, so of two equal writes only one returns nil.
func (s *Store) Commit(ctx context.Context, changes ...Change) error {
	return s.writers.inTurn(ctx, changes, func() error { return s.execute(ctx, s.transaction(nil, nil, changes)) })
}

// CommitWith is Commit with labels, and further branches at other participants. In their After, "1" is the first change.
// Once begun, it waits for the outcome until ctx's deadline, even if the client leaves. Only the process that knows the outcome
// of a payment's commit may call its channel.
func (s *Store) CommitWith(ctx context.Context, labels map[string]string, others []client.Branch, changes ...Change) error {
	return s.writers.inTurn(ctx, changes, func() error {
		lasting := ctx
		if deadline, isLimited := ctx.Deadline(); isLimited && ctx.Err() == nil {
			var cancel context.CancelFunc
			lasting, cancel = context.WithDeadline(context.WithoutCancel(ctx), deadline)
			defer cancel()
		}
		return s.execute(lasting, s.transaction(labels, others, changes))
	})
}

func (s *Store) transaction(labels map[string]string, others []client.Branch, changes []Change) client.Tx {
	_, _, tag := Split(changes[0].Account)
	tx := client.Tx{Gid: "{" + tag + "}" + s.name + "-" + rand.Text(), Labels: labels, Options: client.Options{Durability: client.Global, Timeout: 15 * time.Second}}
	tx.Branches = s.branches(changes)
	for _, b := range others {
		b.ID = strconv.Itoa(len(tx.Branches) + 1)
		tx.Branches = append(tx.Branches, b)
	}
	return tx
}

// execute repeats a transaction until it has an outcome.
func (s *Store) execute(ctx context.Context, tx client.Tx) error {
	for {
		state, err := s.coordinator.Execute(ctx, tx, client.Settled)
		switch {
		case err == nil && state.Committed():
			return nil
		case err == nil && state.Aborted():
			return AbortError{state}
		case err != nil && (ctx.Err() != nil || !client.Retryable(err)):
			return fmt.Errorf("%w: %s", ErrUnavailable, status.Convert(err).Message())
		}
		if !delay.Wait(ctx, 200*time.Millisecond) {
			return fmt.Errorf("%w: transaction %s has no outcome yet: %s", ErrUnavailable, tx.Gid, status.Convert(err).Message())
		}
	}
}

func (s *Store) branches(changes []Change) (all []client.Branch) {
	url := "lockstep://" + s.name + "/" + branchName
	for i, c := range changes {
		b := client.Branch{ID: strconv.Itoa(i + 1), Account: c.Account, Payload: Encode(c), Try: url + "/try", Confirm: url + "/confirm", Cancel: url + "/cancel"}
		if i > 0 && c.Write != nil { // Writers that lock in order do not abort each other.
			b.After = []string{strconv.Itoa(i)}
		}
		all = append(all, b)
	}
	return all
}

// MaxBytes is the coordinator's limit on a transaction of global durability.
const MaxBytes = 48 << 10

// Size returns how much of MaxBytes a commit of these changes takes.
func (s *Store) Size(changes ...Change) (n int) {
	for _, b := range s.branches(changes) {
		n += len(b.ID) + len(b.Account) + len(b.Payload) + len(b.Try) + len(b.Confirm) + len(b.Cancel)
	}
	return n
}
