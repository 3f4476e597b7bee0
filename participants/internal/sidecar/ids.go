package sidecar

import (
	"context"
	"database/sql"
	"errors"
	"net/http"
	"strconv"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/catalog"
)

// This file hands out integer ids that are unique across regions.
//
// One replicated account without a row holds the last reserved id. A process replaces that value in a global transaction, and uses
// the ids in between only after it has seen its own commit. Each value is replaced once, so no two processes get the same range.
// An adoption makes the first reservation, above the table's existing rows, so a region that still lacks those cannot reuse their ids.

// The values of the file's key ids.
const (
	idsBySidecar     = "sidecar"
	idsByApplication = "application"
)

const (
	idAccount         = "lockstep:ids"
	lastIDKey         = keyMark + "last id"
	idsPerReservation = 100
)

// isIDAccount does not depend on the key ids, so that a sidecar with an earlier file can replicate that account.
func (l *layout) isIDAccount(id string) bool {
	return id == idAccount && len(l.key) == 1 && l.key[0].sql.Class == catalog.Integer
}

// lastID returns 0 before the first reservation.
func lastID(value string) int64 {
	if n, err := strconv.ParseInt(value, 10, 64); err == nil {
		return n
	}
	return 0
}

// idRange has the ids after used, up to last. Its user holds the token in turn.
type idRange struct {
	turn       chan struct{}
	used, last int64
}

var errNoIDs = problem(http.StatusConflict, "ids start above the existing rows; first call POST /adoption in the region that has those, or in any region if there are none")

func (s *Sidecar) newID(r *http.Request) (any, error) {
	if s.config.IDs != idsBySidecar {
		return nil, problem(http.StatusNotImplemented, "the sidecar allocates ids only if its file has ids: sidecar")
	}
	if err := s.requireCoordinator("reserving ids"); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
	defer cancel()
	select {
	case s.ids.turn <- struct{}{}:
		defer func() { <-s.ids.turn }()
	case <-ctx.Done():
		return nil, problem(http.StatusServiceUnavailable, "no ids are reserved yet; repeat the request")
	}
	if s.ids.used == s.ids.last {
		last, err := s.reserveIDs(ctx, false)
		if err != nil {
			return nil, err
		}
		s.ids.used = last - idsPerReservation
		s.ids.last = last
	}
	s.ids.used++
	return map[string]string{"id": strconv.FormatInt(s.ids.used, 10)}, nil
}

// reserveIDs returns the last id of a new range.
func (s *Sidecar) reserveIDs(ctx context.Context, mayBeFirst bool) (last int64, _ error) {
	l := s.layout()
	var highest sql.NullInt64
	if err := s.table.db.QueryRowContext(ctx, "SELECT max("+l.key[0].quoted+") FROM "+l.sql.SQL()).Scan(&highest); err != nil {
		return 0, problem(http.StatusServiceUnavailable, "read the highest id: %v", err)
	}
	err := s.replace(ctx, idsBranch, idAccount, func(current state) (map[string]replacement, error) {
		from, _ := current.Texts[lastIDKey].Text()
		used := max(lastID(from), highest.Int64)
		switch {
		case from == "" && !mayBeFirst:
			return nil, errNoIDs
		case used > l.key[0].sql.Most-idsPerReservation:
			return nil, problem(http.StatusConflict, "the ids of the type %s are used up; widen the column %s", l.key[0].sql.Type, l.key[0].name)
		}
		last = used + idsPerReservation
		return map[string]replacement{lastIDKey: {from, strconv.FormatInt(last, 10)}}, nil
	})
	return last, err
}

// startIDs is a step of an adoption.
func (s *Sidecar) startIDs(ctx context.Context) error {
	if s.config.IDs != idsBySidecar || s.Coordinator == nil {
		return nil
	}
	if err := s.accounts.Open(ctx, idAccount, state{}); err != nil {
		return err
	}
	_, err := s.reserveIDs(ctx, true)
	if errors.Is(err, errNoIDs) {
		return problem(http.StatusServiceUnavailable, "the counter of ids has not reached its home region yet; repeat the request")
	}
	return err
}

// requireOwnRow keeps an opening from taking a row whose id the database has generated, and which another region may use too.
func (s *Sidecar) requireOwnRow(ctx context.Context, id string) error {
	if s.config.IDs != idsBySidecar {
		return nil
	}
	rows, err := s.layout().readRows(ctx, barrier.Reading(s.table.db), []string{id})
	if err != nil || len(rows) == 0 {
		return err
	}
	if _, _, err := s.accounts.Read(ctx, id); !errors.Is(err, sql.ErrNoRows) {
		return err
	}
	return problem(http.StatusConflict, "row %s was inserted without the sidecar, so another region may have given its id to another row; take an id from POST /ids, and let POST /accounts insert the row", id)
}
