package workhealth

import (
	"context"
	"database/sql"
	"errors"
	"log/slog"
	"sync"
	"time"
)

// This file asks a server what its sessions wait for, because a timeout names no cause. The answer never causes a failover.

// StallQuery returns no row, or one sentence about the user's own sessions. It needs no privilege. The empty one asks nothing.
type StallQuery string

const (
	// PostgresStall leaves out the locks of short transactions, and of sessions that wait for a lock themselves.
	// The server hides the age and the waits of another user's session.
	PostgresStall StallQuery = `WITH own AS (SELECT * FROM pg_stat_activity WHERE datname = current_database() AND usename = session_user)
		SELECT sentence FROM (
			SELECT 1, 'commits wait for a synchronous standby; check synchronous_standby_names and pg_stat_replication'
			FROM own WHERE wait_event = 'SyncRep' AND query_start < now() - interval '1 second'
			UNION ALL
			SELECT 2, format('statements wait for a lock that session %s of user %s holds; see pg_stat_activity', holder.pid, holder.usename)
			FROM own JOIN pg_stat_activity holder ON holder.pid = ANY (pg_blocking_pids(own.pid))
			WHERE own.wait_event_type = 'Lock' AND holder.wait_event_type IS DISTINCT FROM 'Lock'
				AND (holder.usename <> session_user OR holder.xact_start < now() - interval '5 seconds')
			UNION ALL
			SELECT 3, format('a writing statement of session %s is slow (wait event %s); see pg_stat_activity', pid, coalesce(wait_event, 'none'))
			FROM own WHERE state = 'active' AND backend_xid IS NOT NULL AND wait_event_type IS DISTINCT FROM 'Lock' AND query_start < now() - interval '1.5 seconds'
		) found (place, sentence) ORDER BY place LIMIT 1`
	// MySQLStall is also for MariaDB. It does not see a wait for a row's lock.
	MySQLStall StallQuery = `SELECT concat('statements are in the state "', state, '"; see SHOW PROCESSLIST') FROM information_schema.processlist
		WHERE db = database() AND (state LIKE 'Waiting for %lock' OR state LIKE 'Waiting for %' AND time > 1) ORDER BY time DESC LIMIT 1`
)

const (
	// A search takes several samples, because a statement may give up its wait soon.
	stallSamples = 8
	sampleEvery  = 100 * time.Millisecond
	// searchEvery limits the load on a server that is merely slow.
	searchEvery = 3 * time.Second
	// searchLimit lets a search wait for a connection, since stalled work may hold them all.
	searchLimit = 15 * time.Second
	// keepStallFor bridges the searches that miss a brief wait.
	keepStallFor = 8 * time.Second
)

// Stall explains why a database's work times out. The zero value is ready, and it is safe for concurrent use.
type Stall struct {
	mu sync.Mutex
	// searched is closed when the latest search has ended.
	searched            chan struct{}
	isSearching         bool
	searchedAt, foundAt time.Time
	cause               string
}

// Cause returns what the server has recently said, or "". It starts a search if one is due, and waits for it up to patience.
func (s *Stall) Cause(db *sql.DB, query StallQuery, patience time.Duration) string {
	if query == "" {
		return ""
	}
	select {
	case <-s.searchIfDue(db, query):
	case <-time.After(patience):
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(s.foundAt) > keepStallFor {
		return ""
	}
	return "its database is stalled: " + s.cause
}

func (s *Stall) searchIfDue(db *sql.DB, query StallQuery) <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.isSearching && time.Since(s.searchedAt) >= searchEvery {
		s.isSearching = true
		s.searched = make(chan struct{})
		go s.search(db, query)
	}
	return s.searched
}

func (s *Stall) search(db *sql.DB, query StallQuery) {
	cause, err := sampleWaits(db, query)
	if err != nil { // The caller reports the error of the work itself.
		slog.Debug("could not ask a database what it waits for", "err", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.isSearching = false
	s.searchedAt = time.Now()
	if cause != "" {
		s.cause = cause
		s.foundAt = s.searchedAt
	}
	close(s.searched)
}

func sampleWaits(db *sql.DB, query StallQuery) (cause string, _ error) {
	ctx, cancel := context.WithTimeout(context.Background(), searchLimit)
	defer cancel()
	for range stallSamples {
		if err := db.QueryRowContext(ctx, string(query)).Scan(&cause); !errors.Is(err, sql.ErrNoRows) {
			return cause, err
		}
		time.Sleep(sampleEvery)
	}
	return "", nil
}
