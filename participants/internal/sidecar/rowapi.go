package sidecar

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/region/batching"
)

// This file has the routes of a file with tables, and its calls to the coordinator.

func (s *Sidecar) routeRows(mux *http.ServeMux) {
	mux.Handle("GET /tables/{table}/{id}", s.route(s.readRow))
	mux.Handle("POST /adoption", s.route(s.rows.adoption.serve))
	unserved := s.route(func(*http.Request) (any, error) {
		return nil, problem(http.StatusNotImplemented, "in a file with tables, branches insert, change and delete rows, and GET /tables/TABLE/ID reads one")
	})
	for _, path := range []string{"/accounts", "/accounts/", "/ids", "/balances"} {
		mux.Handle(path, unserved)
	}
}

func (s *Sidecar) readRow(r *http.Request) (any, error) {
	ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
	defer cancel()
	t, id := s.rows.tables.named(r.PathValue("table")), r.PathValue("id")
	if t == nil {
		return nil, invalid("the file lists no table %.80q", r.PathValue("table"))
	}
	if err := t.layout.Load().checkID(id); err != nil {
		return nil, err
	}
	row, failedRegion, err := s.readAtHome(ctx, accountOf(t.config.Table, id))
	switch {
	case err != nil:
		return nil, err
	case row != nil && row.exists():
		return t.config.view(id, *row, failedRegion), nil
	}
	if err := s.rows.adoption.require(ctx); err != nil {
		return nil, err
	}
	return nil, problem(http.StatusNotFound, "%s has no row %q", t.config.Table, id)
}

// readAllAtHome returns the states of some accounts, including every acknowledged commit.
func (s *Sidecar) readAllAtHome(ctx context.Context, accounts []string) (map[string]state, error) {
	found := make(map[string]state, len(accounts))
	for chunk := range slices.Chunk(accounts, batching.MaxKeys) {
		values, err := s.Coordinator.Read(ctx, &client.ReadRequest{Participant: s.Name, Accounts: chunk})
		if err != nil || len(values) != len(chunk) {
			return nil, problem(http.StatusServiceUnavailable, "the coordinator did not read participant %s: %v", s.Name, err)
		}
		for _, value := range values {
			row, err := stateIn(value)
			if err != nil {
				return nil, err
			}
			if row != nil {
				found[value.GetAccount()] = *row
			}
		}
	}
	return found, nil
}

// executeRows runs a branch under a new gid. An invalid plan is barrier.ErrInvalid.
func (s *Sidecar) executeRows(ctx context.Context, name string, payload any) (client.State, error) {
	body, err := json.Marshal(payload)
	if err != nil {
		return client.State{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	gid := strings.TrimPrefix(name, "sidecar/") + "-" + rand.Text()
	tx, err := s.Coordinator.Execute(ctx, s.transaction(gid, name, "", body), client.Settled)
	switch {
	case status.Code(err) == codes.InvalidArgument:
		return tx, invalid("%w", err)
	case err != nil:
		return tx, problem(http.StatusServiceUnavailable, "the outcome is not known; repeat the request: %v", fmt.Errorf("branch %s: %w", name, err))
	}
	return tx, nil
}
