package lifecycle

import (
	"context"
	"database/sql"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/protocol"
)

const (
	pollWait  = 500 * time.Millisecond
	flushWait = 2 * time.Second
	// drainWait is how long Drain waits for the next delivery.
	drainWait = 30 * time.Second
)

// DefaultPage is the size of a page for a receiver that applies definitions one by one. MaxPage is the largest size.
const DefaultPage, MaxPage = 100, 1000

// Pending returns a page of the records that a region has not received, ordered by account.
// If the first page is empty, it waits briefly for a change.
func (s *Store) Pending(ctx context.Context, db *sql.DB, region, after string, limit int) ([]Record, error) {
	s.polledMillis.Store(time.Now().UnixMilli())
	for timeout := time.After(pollWait); ; {
		written := s.written.next()
		page, err := s.undelivered(ctx, db, queued, region, after, limit)
		if err != nil || len(page) > 0 || after != "" {
			return page, err
		}
		select {
		case <-written:
		case <-timeout:
			return nil, nil
		case <-ctx.Done():
			return nil, nil
		}
	}
}

func (s *Store) undelivered(ctx context.Context, db *sql.DB, state int64, region, after string, limit int) ([]Record, error) {
	clause := fmt.Sprintf("AND pending = %d AND account > ? AND delivered NOT LIKE ? ORDER BY account LIMIT %d", state, limit)
	return s.list(ctx, barrier.Reading(db), clause, after, "%<"+region+">%")
}

// Page returns a page of all records, ordered by account.
func (s *Store) Page(ctx context.Context, db *sql.DB, after string) ([]Record, error) {
	return s.list(ctx, barrier.Reading(db), "AND account > ? ORDER BY account LIMIT 100", after)
}

// Delivery is a region's answer to a page of definitions.
type Delivery struct {
	Region string
	// Peers are all regions that need the definitions.
	Peers     []string
	Delivered []Definition
	// Refused names the accounts in Delivered that have their home in Region and conflict with it.
	Refused []string
}

// Acknowledge records a delivery. A definition leaves the outbox when all peers have it, or when its home refuses it.
func (s *Store) Acknowledge(ctx context.Context, db *sql.DB, d Delivery) error {
	defer s.delivered.notify()
	lock := " FOR UPDATE"
	if s.Dialect.Dialect == barrier.SQLite {
		lock = ""
	}
	sent := map[Definition]bool{}
	for _, definition := range d.Delivered {
		sent[definition] = true
	}
	accounts := slices.Compact(slices.Sorted(slices.Values(Accounts(d.Delivered))))
	return s.Dialect.InLimitedTx(ctx, db, func(tx *sql.Tx) error {
		records, err := s.many(ctx, tx, accounts, lock)
		if err != nil {
			return fmt.Errorf("lock %d definitions: %w", len(accounts), err)
		}
		records = slices.DeleteFunc(records, func(r Record) bool { return r.Damaged || r.state == settled || !sent[r.Definition] })
		var withdrawn map[string]bool
		if len(d.Refused) > 0 && s.Withdrawn != nil {
			if withdrawn, err = s.Withdrawn(ctx, tx, d.Delivered); err != nil {
				return err
			}
		}
		strict, err := s.Strict(ctx, tx)
		if err != nil {
			return err
		}
		for i := range records {
			records[i].acknowledge(&d, withdrawn[records[i].Account], strict != 0)
			if records[i].state != queued {
				s.stalled.Store(false)
			}
		}
		return s.write(ctx, tx, records)
	})
}

func (r *Record) lacks(region string) bool { return !strings.Contains(r.delivered, "<"+region+">") }

func (r *Record) acknowledge(d *Delivery, withdrawn, isStrict bool) {
	switch isRefused := slices.Contains(d.Refused, r.Account); {
	case isRefused && !withdrawn:
		r.state = refused
		return
	case isRefused && d.Region == protocol.EveryRegion: // It can never be confirmed, and no region needs it.
		r.state = settled
		return
	case r.lacks(d.Region):
		r.delivered += "<" + d.Region + ">"
	}
	isUnconfirmed := isStrict && r.state == queued && r.lacks(protocol.EveryRegion)
	if !isUnconfirmed && !slices.ContainsFunc(d.Peers, r.lacks) {
		r.state = settled
	}
}

// Flush waits briefly until all regions have an account's definition, so that the caller can use the account anywhere.
// It does not wait if no coordinator polls this process, or if no delivery has completed since a wait timed out.
// It returns barrier.ErrRefused if the account's home refuses the definition meanwhile.
// A strict store always waits, and returns ErrUnconfirmed if it gives up.
func (s *Store) Flush(ctx context.Context, db *sql.DB, d Definition) error {
	s.written.notify()
	if strict, err := s.Strict(ctx, barrier.Reading(db)); err != nil {
		return err
	} else if strict != 0 {
		return s.awaitConfirmation(ctx, db, d)
	}
	if s.stalled.Load() || time.Since(time.UnixMilli(s.polledMillis.Load())) > flushWait {
		return nil
	}
	for timeout := time.After(flushWait); ; {
		delivered := s.delivered.next()
		if r, err := s.Get(ctx, db, d.Account); r.state == refused {
			return refusalOf(d.Account)
		} else if err != nil || !r.Pending {
			return err
		}
		select {
		case <-delivered:
		case <-time.After(pollWait): // Another process may get the acknowledgement.
		case <-timeout:
			s.stalled.Store(true)
			return nil
		case <-ctx.Done():
			return nil // The change is committed and will be delivered.
		}
	}
}

// Queued returns the first accounts in the outbox.
func (s *Store) Queued(ctx context.Context, db *sql.DB, limit int) (accounts []string, _ error) {
	records, err := s.undelivered(ctx, db, queued, protocol.EveryRegion, "", limit)
	for _, r := range records {
		accounts = append(accounts, r.Account)
	}
	return accounts, err
}

// IsPolled reports whether a coordinator has recently asked this process for the outbox.
func (s *Store) IsPolled() bool {
	return time.Since(time.UnixMilli(s.polledMillis.Load())) <= drainWait
}

// Drain is Flush for the whole outbox. It reports the counts at least once, and waits for as long as the outbox shrinks.
func (s *Store) Drain(ctx context.Context, db *sql.DB, report func(undelivered, refused int)) error {
	s.written.notify()
	strict, err := s.Strict(ctx, barrier.Reading(db))
	if err != nil {
		return err
	}
	unconfirmed := ""
	if strict != 0 {
		unconfirmed = " AND delivered NOT LIKE '%<" + protocol.EveryRegion + ">%'"
	}
	count := "(SELECT count(*) FROM " + s.table() + " WHERE pending = %d AND participant = ?%s)"
	query := s.Dialect.Q(fmt.Sprintf("SELECT "+count+", "+count, queued, unconfirmed, refused, ""))
	least := math.MaxInt
	var shrank time.Time
	for {
		var left, refusals int
		began := time.Now()
		if err := barrier.Reading(db).QueryRowContext(ctx, query, s.Participant, s.Participant).Scan(&left, &refusals); err != nil {
			return fmt.Errorf("count the undelivered definitions: %w", err)
		}
		pause := max(pollWait, 10*time.Since(began)) // Counting a long outbox must not slow its delivery.
		report(left, refusals)
		if left < least {
			least = left
			shrank = time.Now()
		}
		if left == 0 || time.Since(shrank) > drainWait || !s.IsPolled() {
			if err := s.firstRefusal(ctx, db); err != nil || left == 0 || strict == 0 {
				return err
			}
			return fmt.Errorf("%d accounts: %w", left, ErrUnconfirmed)
		}
		if !delay.Wait(ctx, pause) {
			return fmt.Errorf("wait for %d deliveries: %w", left, ctx.Err())
		}
	}
}

// signal wakes all current waiters.
type signal struct {
	mu sync.Mutex
	ch chan struct{}
}

func (s *signal) next() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ch == nil {
		s.ch = make(chan struct{})
	}
	return s.ch
}

func (s *signal) notify() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ch != nil {
		close(s.ch)
		s.ch = nil
	}
}
