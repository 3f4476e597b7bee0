package lifecycle

import (
	"context"
	"database/sql"
	"strings"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
)

const (
	pollWait  = 500 * time.Millisecond
	flushWait = 2 * time.Second
)

// Pending returns a page of the records that a region has not received, ordered by account.
// If the first page is empty, it waits briefly for a change.
func (s *Store) Pending(ctx context.Context, db *sql.DB, region, after string) ([]Record, error) {
	s.polledMillis.Store(time.Now().UnixMilli())
	for timeout := time.After(pollWait); ; {
		written := s.written.next()
		page, err := s.list(ctx, barrier.Reading(db), "AND pending = 1 AND account > ? AND delivered NOT LIKE ? ORDER BY account LIMIT 100", after, "%<"+region+">%")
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

// Page returns a page of all records, ordered by account.
func (s *Store) Page(ctx context.Context, db *sql.DB, after string) ([]Record, error) {
	return s.list(ctx, barrier.Reading(db), "AND account > ? ORDER BY account LIMIT 100", after)
}

// Acknowledge records a delivery to a region. A definition leaves the outbox when all peers have it.
func (s *Store) Acknowledge(ctx context.Context, db *sql.DB, region string, peers []string, delivered []Definition) error {
	defer s.delivered.notify()
	appended := "delivered || ?"
	if s.Dialect.Dialect == barrier.MySQL {
		appended = "concat(delivered, ?)"
	}
	const where = " WHERE participant = ? AND account = ? AND checksum = ?"
	return sqldb.InTx(ctx, db, func(tx *sql.Tx) error {
		for _, d := range delivered {
			args := []any{"<" + region + ">", s.Participant, d.Account, d.checksum()}
			if _, err := tx.ExecContext(ctx, s.Dialect.Q("UPDATE "+s.table()+" SET delivered = "+appended+where), args...); err != nil {
				return err
			}
			for _, peer := range peers {
				args = append(args, "%<"+peer+">%")
			}
			complete, err := s.Dialect.Change(ctx, tx, "UPDATE "+s.table()+" SET pending = 0"+where+strings.Repeat(" AND delivered LIKE ?", len(peers)), args[1:]...)
			if err != nil {
				return err
			}
			if complete {
				s.stalled.Store(false)
			}
		}
		return nil
	})
}

// Flush waits briefly until all regions have an account's definition, so that the caller can use the account anywhere.
// It does not wait if no coordinator polls this process, or if no delivery has completed since a wait timed out.
func (s *Store) Flush(ctx context.Context, db *sql.DB, account string) error {
	s.written.notify()
	if s.stalled.Load() || time.Since(time.UnixMilli(s.polledMillis.Load())) > flushWait {
		return nil
	}
	for timeout := time.After(flushWait); ; {
		delivered := s.delivered.next()
		if r, err := s.Get(ctx, db, account); err != nil || !r.Pending {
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
