package sidecar

import (
	"context"
	"crypto/rand"
	"database/sql"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/internal/jsonapi"
	"github.com/lockstep-tx/lockstep/participants/internal/slottag"
	"github.com/lockstep-tx/lockstep/participants/payment"
	"github.com/lockstep-tx/lockstep/participants/replicated"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// This file serves the routes that the application calls.

const (
	maxBodyBytes   = 256 << 10
	requestTimeout = 10 * time.Second
	// maxBalances bounds GET /balances, which is for tests.
	maxBalances = 10_000
)

// APIPaths are the routes that an application's certificate may call.
var APIPaths = []string{"/accounts", "/adoption", "/balances", "/openapi.json"}

//go:embed openapi.json
var openAPI []byte

// Handler serves the application's routes and the participant protocol.
func (s *Sidecar) Handler() http.Handler {
	mux := http.NewServeMux()
	mux.Handle("/", s.participant.Handler())
	mux.Handle("POST /accounts", s.route(s.open))
	mux.Handle("GET /accounts/{id}", s.route(s.read))
	mux.Handle("POST /accounts/{id}/close", s.route(s.close))
	mux.Handle("POST /adoption", s.route(s.adopt))
	mux.Handle("GET /balances", s.route(s.balances))
	mux.Handle("GET /healthz", s.route(func(*http.Request) (any, error) { return "ok", nil }))
	mux.Handle("GET /readyz", s.route(s.ready))
	mux.Handle("GET /metrics", s.metrics.handler())
	mux.Handle("GET /openapi.json", s.route(func(*http.Request) (any, error) { return json.RawMessage(openAPI), nil }))
	return s.metrics.count(mux)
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

func (s *Sidecar) open(r *http.Request) (any, error) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, invalid("body: %w", err)
	}
	object, err := decodeObject(body)
	if err != nil {
		return nil, invalid("body: %w", err)
	}
	var in reader
	in.object("body", object, "id", "row")
	id, given := in.text("id", object["id"]), in.fields("row", object["row"])
	opening, err := s.rules.opening(given)
	if err := errors.Join(in.err(), err); err != nil {
		return nil, invalid("%w", err)
	}
	if err := s.table.idType.check(id); err != nil {
		return nil, err
	}
	return nil, s.accounts.Open(r.Context(), id, opening)
}

func (r rules) opening(given fields) (s state, err error) {
	for name, n := range given.Numbers {
		err = errors.Join(err, r.checkIntegerColumn("row", name), checkInteger("row."+name, n))
		if capacity := r.capacity[name]; capacity > 0 && max(n, -n) > capacity {
			err = errors.Join(err, fmt.Errorf("row.%s: %d is too large for the column's type", name, n))
		}
		s.setInteger(name, n)
	}
	for name, text := range given.Texts {
		err = errors.Join(err, r.checkTextColumn("row", name), checkText("row."+name, text))
		s.setText(name, replicated.NewValue(text))
	}
	for _, violation := range r.violations(s) {
		err = errors.Join(err, errors.New("row."+violation))
	}
	return s, err
}

// accountView is the answer of a read.
type accountView struct {
	ID  string         `json:"id"`
	Row map[string]any `json:"row"`
	// Unsettled names the text columns that have several values.
	Unsettled []string `json:"unsettled,omitempty"`
	// FailedRegion may have changes that the row lacks.
	FailedRegion string `json:"failed_region,omitempty"`
}

func (s *Sidecar) read(r *http.Request) (any, error) {
	ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
	defer cancel()
	view := accountView{ID: r.PathValue("id"), Row: map[string]any{}}
	if err := s.table.idType.check(view.ID); err != nil {
		return nil, err
	}
	row, failedRegion, err := s.readAtHome(ctx, view.ID)
	switch {
	case err != nil:
		return nil, err
	case row == nil && failedRegion != "":
		return nil, problem(http.StatusServiceUnavailable, "account %q is not known here, but region %s may have opened it and has not recovered", view.ID, failedRegion)
	case row == nil:
		return nil, problem(http.StatusNotFound, "account %q is not open", view.ID)
	}
	view.FailedRegion = failedRegion
	for _, name := range s.config.order {
		text, settled := row.Texts[name].Text()
		if view.Row[name] = row.Columns[name]; s.config.Columns[name].isText() {
			view.Row[name] = text
		}
		if !settled {
			view.Unsettled = append(view.Unsettled, name)
		}
	}
	if s.config.Lock != "" {
		view.Row[s.config.Lock] = row.Lock
	}
	return view, nil
}

// readAtHome returns no row if the account is not open.
func (s *Sidecar) readAtHome(ctx context.Context, id string) (row *state, failedRegion string, _ error) {
	if s.Coordinator == nil {
		row, err := s.readLocally(ctx, id)
		return row, "", err
	}
	values, err := s.Coordinator.Read(ctx, &client.ReadRequest{Participant: s.Name, Accounts: []string{id}})
	switch {
	case err != nil || len(values) != 1:
		return nil, "", problem(http.StatusServiceUnavailable, "the coordinator did not read participant %s: %v", s.Name, err)
	case values[0].GetError() != "":
		return nil, "", problem(http.StatusServiceUnavailable, "region %s is the home of account %q and could not be read: %s", values[0].GetRegion(), id, values[0].GetError())
	case len(values[0].GetValue()) == 0:
		return nil, "", problem(http.StatusServiceUnavailable, "account %q is moving to region %s", id, values[0].GetRegion())
	}
	err = json.Unmarshal(values[0].GetValue(), &row)
	return row, values[0].GetFailedRegion(), err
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

// refusalPattern finds why an older release has refused a closing. The cause precedes the account's id, which may contain any of these words.
var refusalPattern = regexp.MustCompile(`account_closed|account_not_empty|account_at_risk|account \\?"`)

// refusalOf returns the cause for which the try of a closing was refused, or "" if it was not.
func refusalOf(tx client.State) string {
	switch cause := tx.AbortCause(); cause {
	case "":
		return refusalPattern.FindString(tx.GetReason())
	case client.CauseTimedOut, client.CauseAborted:
		return ""
	default:
		return cause
	}
}

// close takes a new gid for each request, because a refusal need not last. Closing twice is impossible: the second try is refused.
func (s *Sidecar) close(r *http.Request) (any, error) {
	id := r.PathValue("id")
	if err := s.table.idType.check(id); err != nil {
		return nil, err
	}
	if s.Coordinator == nil {
		return nil, problem(http.StatusNotImplemented, "closing an account is a transaction; start the sidecar with --coordinator")
	}
	body, err := json.Marshal(map[string]string{s.config.AccountField: id})
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
	defer cancel()
	url := "lockstep://" + s.Name + "/" + closeBranch
	tx, err := s.Coordinator.Execute(ctx, client.Tx{
		Gid: "{" + slottag.Of(slot.Of(id)) + "}close-" + rand.Text(), Options: client.Options{Durability: client.Global},
		Branches: []client.Branch{{ID: "1", Account: id, Payload: body, Try: url + "/try", Confirm: url + "/confirm", Cancel: url + "/cancel"}},
	}, client.Settled)
	switch refusal := refusalOf(tx); {
	case err != nil:
		return nil, problem(http.StatusServiceUnavailable, "the outcome is not known; repeat the request: %v", err)
	case tx.Committed(), tx.Aborted() && refusal == barrier.CauseAccountClosed:
		return nil, nil
	case tx.Aborted() && refusal != "" && refusal != barrier.CauseAccountAtRisk:
		return nil, problem(http.StatusConflict, "%s", tx.GetReason())
	}
	return nil, problem(http.StatusServiceUnavailable, "the account is not closed yet; repeat the request: %s", tx.GetReason())
}

// adopt continues where an interrupted request has stopped.
func (s *Sidecar) adopt(r *http.Request) (any, error) {
	done, err := s.accounts.AdoptRows(r.Context(), func(progress replicated.Adoption) {
		s.Log.Info("adopting rows", "rows", progress.Rows, "adopted", progress.Adopted, "undelivered", progress.Undelivered)
	})
	return map[string]int{"rows": done.Rows, "adopted": done.Adopted, "undelivered": done.Undelivered}, err
}

// balances lists this region's integer columns for lockstep-participants check and the chaos suite. The first is the balance.
func (s *Sidecar) balances(r *http.Request) (any, error) {
	b := s.participant.Barrier()
	if err := storecheck.UnlessUnconfirmed(b.CheckStore(r.Context())); err != nil {
		return nil, err
	}
	all, rows := map[string]int64{}, 0
	names := slices.DeleteFunc(slices.Clone(s.config.order), func(name string) bool { return s.config.Columns[name].isText() })
	err := s.table.scan(r.Context(), barrier.Reading(b.DB()), fmt.Sprint(" LIMIT ", maxBalances+1), nil, func(id string, row state) {
		rows++
		all[id] = 0
		for i, name := range names {
			if i == 0 {
				all[id] = row.Columns[name]
			} else {
				all[id+":"+name] = row.Columns[name]
			}
		}
	})
	if rows > maxBalances {
		return nil, problem(http.StatusConflict, "the table has more than %d rows; query it with SQL instead", maxBalances)
	}
	return map[string]any{"balances": all}, err
}
