// Package controlhttp serves the control service as JSON over HTTP, under /v1/control/.
//
// One table defines every route with its role and its types. The OpenAPI document is generated from it.
package controlhttp

import (
	"cmp"
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/api/admin"
	"github.com/lockstep-tx/lockstep/coordinator/auth"
	"github.com/lockstep-tx/lockstep/coordinator/internal/access"
	"github.com/lockstep-tx/lockstep/coordinator/internal/control"
	"github.com/lockstep-tx/lockstep/coordinator/internal/text"
)

// Prefix begins every route.
const Prefix = "/v1/control/"

const bodyBytesMax = 1 << 20

//go:generate go test -run TestTheOpenAPIDocumentIsCurrent -update
//go:embed openapi.json
var openAPI []byte

// API serves the routes. The caller's identity must be in each request's context.
type API struct {
	// Service returns the service for one request.
	Service func() *control.Service
	// Lifetime ends when the server stops. Changes and operations run on it, so they outlive their requests.
	Lifetime context.Context
	// ReadOnlyConsole refuses changes from browsers.
	ReadOnlyConsole bool
	Version         string
	Log             *slog.Logger

	operations sync.WaitGroup
}

// Wait waits for the operations that this server drives. Call it after Lifetime has ended and the listener is closed.
func (api *API) Wait() { api.operations.Wait() }

// call is one request.
type call struct {
	*control.Service
	api   *API
	ctx   context.Context
	actor control.Actor
	// id is the {id} in the path.
	id string
}

func (c *call) viewer() bool { return c.actor.Role == auth.RoleViewer }

// route is one row of the table.
type route struct {
	method, path, summary string
	role                  auth.Role
	// local routes work without an arbiter. accepted routes answer 202.
	local, accepted bool
	// request holds the defaults. It is read from the query of a GET, and otherwise from the body.
	request, response any
	serve             func(*call, *http.Request) (any, error)
}

// define makes a route from a method and path such as "GET status". Admin routes change something, and the others do not.
func define[Request, Response any](pattern string, role auth.Role, summary string, defaults Request, serve func(*call, Request) (Response, error)) route {
	method, path, _ := strings.Cut(pattern, " ")
	return route{method: method, path: Prefix + path, summary: summary, role: role, request: defaults, response: *new(Response),
		serve: func(c *call, r *http.Request) (any, error) {
			req := defaults
			if err := decode(r, &req); err != nil {
				return nil, err
			}
			return serve(c, req)
		}}
}

func (r route) withoutArbiter() route { r.local = true; return r }
func (r route) asynchronous() route   { r.accepted = true; return r }

// Handler serves everything under Prefix.
func (api *API) Handler() http.Handler {
	mux := http.NewServeMux()
	for _, route := range routes() {
		mux.HandleFunc(route.method+" "+route.path, func(w http.ResponseWriter, r *http.Request) {
			r.Body = http.MaxBytesReader(w, r.Body, bodyBytesMax)
			result, err := api.serve(route, r)
			if route.role == auth.RoleAdmin {
				admin.AuditOf(r.Context(), api.Log, r.Method+" "+r.URL.Path, err)
			}
			switch {
			case err != nil:
				api.refuse(w, r, err, result)
			case route.accepted:
				api.write(w, http.StatusAccepted, result)
			default:
				api.write(w, http.StatusOK, result)
			}
		})
	}
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		api.refuse(w, r, &control.Error{Code: control.NotFound, Err: fmt.Errorf("there is no route %s %.200s; see %sopenapi.json", r.Method, r.URL.Path, Prefix)}, nil)
	})
	return mux
}

func (api *API) serve(route route, r *http.Request) (any, error) {
	id := auth.From(r.Context())
	if err := auth.Need(id, route.role); err != nil {
		return nil, &control.Error{Code: control.Forbidden, Err: err}
	}
	c := &call{Service: api.Service(), api: api, ctx: r.Context(), id: r.PathValue("id"), actor: control.Actor{Name: id.Name, Subject: id.Subject, Role: id.Role, Authenticated: id.Authenticated()}}
	if id.MFAAt != 0 {
		c.actor.MFAAt = time.Unix(id.MFAAt, 0)
	}
	if route.role == auth.RoleAdmin {
		if api.ReadOnlyConsole && (r.Header.Get("Origin") != "" || r.Header.Get("Sec-Fetch-Site") != "") {
			return nil, &control.Error{Code: control.Forbidden, Err: errors.New("this coordinator accepts no changes from the console; nothing was changed")}
		}
		c.ctx = auth.With(api.Lifetime, id)
	}
	if !route.local {
		if err := c.RequireRegions(); err != nil {
			return nil, err
		}
	}
	return route.serve(c, r)
}

// drive continues an operation in the background. If this server stops, any other process can resume it.
func (c *call) drive(op *control.Operation) {
	c.api.operations.Go(func() {
		_, err := op.Drive(c.ctx, nil)
		if err != nil && c.ctx.Err() == nil {
			err = errors.Join(err, c.Audit(c.ctx, c.actor, control.Stalled, text.Shorten(err.Error(), 500), op.ID))
			c.api.Log.Error("an operation has stalled; resume or abort it", "operation", op.ID, "err", err)
		}
	})
}

// Problem is the body of every error.
type Problem struct {
	Code   control.Code   `json:"code"`
	Error  string         `json:"error"`
	Field  string         `json:"field,omitempty"`
	Action control.Action `json:"action,omitzero"`
	// Result holds the partial result of a change with the code incomplete.
	Result any `json:"result,omitempty"`
}

func problemOf(err error) Problem {
	p := Problem{Code: control.CodeOf(err), Error: err.Error()}
	if cause, ok := errors.AsType[*control.Error](err); ok {
		p.Field, p.Action = cause.Field, cause.Action
	}
	return p
}

var statuses = map[control.Code]int{
	control.Invalid: http.StatusBadRequest, control.Forbidden: http.StatusForbidden, control.ApprovalRequired: http.StatusForbidden,
	control.MFARequired: http.StatusForbidden, control.NotFound: http.StatusNotFound, control.Unavailable: http.StatusServiceUnavailable,
}

func (api *API) refuse(w http.ResponseWriter, r *http.Request, err error, partial any) {
	p := problemOf(err)
	if p.Code == control.Incomplete {
		p.Result = partial
	}
	if auth.From(r.Context()).Role == auth.RoleViewer {
		p.Error = access.MaskURLs(p.Error)
	}
	api.write(w, cmp.Or(statuses[p.Code], http.StatusConflict), p)
}

func (api *API) write(w http.ResponseWriter, status int, body any) {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(status)
	if err := json.NewEncoder(w).Encode(body); err != nil {
		api.Log.Debug("a response was not delivered", "err", err)
	}
}
