package sidecar

import (
	"context"
	"database/sql"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/internal/jsonapi"
	"github.com/lockstep-tx/lockstep/participants/internal/sqlformat"
	"github.com/lockstep-tx/lockstep/participants/payment"
	"github.com/lockstep-tx/lockstep/participants/replicated"
)

// This file serves the routes that the application calls.

const (
	maxBodyBytes   = 256 << 10
	requestTimeout = 10 * time.Second
)

// APIPaths are the routes that an application's certificate may call.
var APIPaths = []string{"/accounts", "/adoption", "/balances", "/ids", "/openapi.json", "/tables"}

//go:embed openapi.json
var openAPI []byte

// Handler serves the application's routes and the participant protocol.
func (s *Sidecar) Handler() http.Handler {
	mux := http.NewServeMux()
	mux.Handle("/", s.participant.Handler())
	if s.config.hasTables() {
		s.routeRows(mux)
	} else {
		s.routeAccounts(mux)
	}
	mux.Handle("GET /healthz", s.route(func(*http.Request) (any, error) { return "ok", nil }))
	mux.Handle("GET /readyz", s.route(s.ready))
	mux.Handle("GET /metrics", s.metrics.handler())
	mux.Handle("GET /openapi.json", s.route(func(*http.Request) (any, error) { return json.RawMessage(openAPI), nil }))
	sameOrigin := http.NewCrossOriginProtection()
	sameOrigin.SetDenyHandler(jsonapi.Route(s.Log, maxBodyBytes, func(*http.Request) (any, error) {
		return nil, problem(http.StatusForbidden, "a browser sent the request on behalf of another site; nothing was changed")
	}))
	return s.metrics.count(sameOrigin.Handler(mux))
}

func (s *Sidecar) routeAccounts(mux *http.ServeMux) {
	mux.Handle("POST /accounts", s.route(s.open))
	mux.Handle("GET /accounts/{id}", s.route(s.read))
	mux.Handle("POST /accounts/{id}/close", s.route(s.close))
	mux.Handle("PATCH /accounts/{id}", s.route(s.edit))
	mux.Handle("POST /ids", s.route(s.newID))
	mux.Handle("POST /adoption", s.route(s.adopt))
	mux.Handle("GET /balances", s.route(s.balances))
}

// route gives the SDK's errors their statuses.
func (s *Sidecar) route(f func(*http.Request) (any, error)) http.Handler {
	return jsonapi.Route(s.Log, maxBodyBytes, jsonapi.List(func(r *http.Request) (any, error) {
		result, err := f(r)
		if _, isProblem := errors.AsType[*payment.Problem](err); err != nil && !isProblem {
			err = problem(branch.Status(err), "%v", err)
		}
		return result, err
	}))
}

func problem(status int, format string, args ...any) error {
	return &payment.Problem{Type: "about:blank", Title: http.StatusText(status), Status: status, Detail: fmt.Sprintf(format, args...)}
}

// ready does not depend on the application, because confirms, replicas and failovers do not.
func (s *Sidecar) ready(r *http.Request) (any, error) {
	ctx, cancel := context.WithTimeout(r.Context(), applicationTimeout)
	defer cancel()
	if err := s.participant.Barrier().DB().PingContext(ctx); err != nil {
		return nil, problem(http.StatusServiceUnavailable, "the database does not answer: %v", err)
	}
	if err := s.checkNotDeposed(ctx); err != nil {
		return nil, problem(http.StatusServiceUnavailable, "this region is not known to be current: %v", err)
	}
	return "ready", nil
}

// checkNotDeposed asks the coordinator only under --survive region, where no operator fences a failed region.
func (s *Sidecar) checkNotDeposed(ctx context.Context) error {
	if s.Coordinator == nil {
		return nil
	}
	if survives, err := s.participant.SurvivesRegion(ctx); !survives {
		return err
	}
	_, err := s.Coordinator.Read(ctx, &client.ReadRequest{Participant: s.Name, EveryRegion: true})
	if code := status.Code(err); code == codes.NotFound || code == codes.PermissionDenied { // The coordinator checks the region first.
		return nil
	}
	return err
}

func readBody(r *http.Request) (object map[string]any, _ error) {
	body, err := io.ReadAll(r.Body)
	if err == nil {
		object, err = decodeExact(body)
	}
	if err != nil {
		return nil, invalid("body: %w", err)
	}
	return object, nil
}

func (s *Sidecar) open(r *http.Request) (any, error) {
	object, err := readBody(r)
	if err != nil {
		return nil, err
	}
	var in reader
	in.object("body", object, "id", "row")
	l := s.layout()
	id, opening := in.text("id", object["id"]), l.opening(&in, object["row"])
	if err := in.err(); err != nil {
		return nil, invalid("%w", err)
	}
	if err := l.key.check(id); err != nil {
		return nil, err
	}
	if err := s.requireOwnRow(r.Context(), id); err != nil {
		return nil, err
	}
	err = s.accounts.Open(r.Context(), id, opening)
	if errors.Is(err, errRejected) || sqlformat.IsRejectedValue(err) {
		return nil, problem(http.StatusConflict, "the database does not take the row, so the account was not opened: %v", err)
	}
	return nil, err
}

// opening reads the row of a new account. A column that is left out is 0, empty or NULL, unless the file has use_defaults.
func (l *layout) opening(in *reader, row any) (s state) {
	given := as[map[string]any](in, "row", row, "an object")
	for _, name := range slices.Sorted(maps.Keys(given)) {
		col, key := l.byName[name], "row."+name
		switch {
		case col == nil && given[name] == nil:
			continue
		case col == nil:
			in.fail(fmt.Errorf("%.80s: the file lists no such column", key))
			continue
		case !col.isCounter():
			s.setText(col.key, replicated.NewValue(in.value(col, key, given[name])))
		case given[name] != nil:
			s.setInteger(col.key, in.units(col, key, given[name]))
		}
		if n := s.integer(col.key); max(n, -n) > l.capacity(col) && col.isCounter() {
			in.fail(fmt.Errorf("%s: %s is too large for the column's type", key, col.format(n)))
		}
		s.markAdopted(col)
	}
	if l.UseDefaults {
		l.addDefaults(in, &s, given)
	}
	if in.err() != nil {
		return s
	}
	for _, f := range l.fields {
		if f.isCounter() || f.takesDefault(s) {
			continue
		}
		if err := f.fitError(f.text(s)); err != nil {
			in.fail(fmt.Errorf("row.%w", err))
		}
	}
	for _, violation := range l.violations(s) {
		in.fail(errors.New("row." + violation))
	}
	return s
}

// accountView is the answer of a read.
type accountView struct {
	ID  string         `json:"id"`
	Row map[string]any `json:"row"`
	// Unsettled names the descriptive columns that have several values.
	Unsettled []string `json:"unsettled,omitempty"`
	// Unadopted names the columns with adopt that the row has not adopted yet.
	Unadopted []string `json:"unadopted,omitempty"`
	// FailedRegion may have changes that the row lacks.
	FailedRegion string `json:"failed_region,omitempty"`
}

func (s *Sidecar) read(r *http.Request) (any, error) {
	ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
	defer cancel()
	id := r.PathValue("id")
	if err := s.layout().key.check(id); err != nil {
		return nil, err
	}
	row, failedRegion, err := s.readOpen(ctx, id)
	if err != nil {
		return nil, err
	}
	return s.config.view(id, row, failedRegion), nil
}

func (c *Config) view(id string, row state, failedRegion string) accountView {
	view := accountView{ID: id, Row: map[string]any{}, FailedRegion: failedRegion}
	for _, col := range c.columns {
		if col.isOwned(row) {
			view.Row[col.name] = col.answer(row)
		} else if col.Adopt {
			view.Unadopted = append(view.Unadopted, col.name)
		}
		if _, settled := row.Texts[col.key].Text(); !settled {
			view.Unsettled = append(view.Unsettled, col.name)
		}
	}
	if c.Lock != "" {
		view.Row[c.Lock] = row.Lock
	}
	return view
}

// readOpen is readAtHome for an account that must be open.
func (s *Sidecar) readOpen(ctx context.Context, id string) (_ state, failedRegion string, _ error) {
	row, failedRegion, err := s.readAtHome(ctx, id)
	switch {
	case err != nil:
		return state{}, "", err
	case row != nil:
		return *row, failedRegion, nil
	case failedRegion != "":
		return state{}, "", problem(http.StatusServiceUnavailable, "account %q is not known here, but region %s may have opened it and has not recovered", id, failedRegion)
	case s.layout().isIDAccount(id):
		return state{}, "", errNoIDs
	}
	return state{}, "", problem(http.StatusNotFound, "account %q is not open", id)
}

// readAtHome returns no row if the account is not open.
func (s *Sidecar) readAtHome(ctx context.Context, id string) (row *state, failedRegion string, _ error) {
	if s.Coordinator == nil {
		row, err := s.readLocally(ctx, id)
		return row, "", err
	}
	values, err := s.Coordinator.Read(ctx, &client.ReadRequest{Participant: s.Name, Accounts: []string{id}})
	if err != nil || len(values) != 1 {
		return nil, "", problem(http.StatusServiceUnavailable, "the coordinator did not read participant %s: %v", s.Name, err)
	}
	row, err = stateIn(values[0])
	return row, values[0].GetFailedRegion(), err
}

// stateIn returns no state if the account is not open.
func stateIn(value *client.AccountValue) (row *state, _ error) {
	switch {
	case value.GetError() != "":
		return nil, problem(http.StatusServiceUnavailable, "region %s is the home of account %q and could not be read: %s", value.GetRegion(), value.GetAccount(), value.GetError())
	case len(value.GetValue()) == 0:
		return nil, problem(http.StatusServiceUnavailable, "account %q is moving to region %s", value.GetAccount(), value.GetRegion())
	}
	err := json.Unmarshal(value.GetValue(), &row)
	return row, err
}

// readLocally is readAtHome without a coordinator.
func (s *Sidecar) readLocally(ctx context.Context, id string) (*state, error) {
	local, isHome, readErr := s.accounts.Read(ctx, id)
	if readErr != nil && !errors.Is(readErr, sql.ErrNoRows) {
		return nil, readErr
	}
	switch mayBeDeposed, err := s.participant.SurvivesRegion(ctx); {
	case err != nil:
		return nil, err
	case mayBeDeposed:
		return nil, problem(http.StatusServiceUnavailable, "under --survive region, only a coordinator can confirm that this region is current; start the sidecar with --coordinator to read accounts")
	case !isHome:
		return nil, problem(http.StatusServiceUnavailable, "the home of account %q is another region; start the sidecar with --coordinator to read it here", id)
	case readErr != nil:
		return nil, nil
	}
	return &local, nil
}
