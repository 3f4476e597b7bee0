package controlhttp

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/coordinator/internal/control"
	"github.com/lockstep-tx/lockstep/region/reconcile"
	"github.com/lockstep-tx/lockstep/region/registry"
)

// Client calls the read-only routes, for callers without access to the arbiter. Its methods mirror those of control.Service.
type Client struct {
	regions *adminclient.Client
	region  string
}

// Dial finds a region that serves the control API to the caller. timeout is that of one round of requests.
func Dial(ctx context.Context, regions *adminclient.Client, timeout time.Duration) (*Client, error) {
	var errs []error
	responses := regions.All(ctx, "", Prefix+"policy", nil, func(string) time.Duration { return min(timeout, 2*adminclient.Silence) })
	for _, region := range slices.Sorted(maps.Keys(responses)) {
		if responses[region].Err == nil {
			return &Client{regions.WithLimits(4*timeout, adminclient.MaxScanBytes), region}, nil
		}
		errs = append(errs, responses[region].Err)
	}
	return nil, fmt.Errorf("no coordinator served the control API with LOCKSTEP_TOKEN: %w", errors.Join(errs...))
}

// ask sends a GET, or a POST if request is not nil.
func ask[Response any](ctx context.Context, c *Client, path string, request any) (out Response, err error) {
	var body []byte
	if request != nil {
		if body, err = json.Marshal(request); err != nil {
			return out, err
		}
	}
	method := http.MethodGet
	if body != nil {
		method = http.MethodPost
	}
	raw, err := c.regions.InTurn(ctx, c.region, method, Prefix+path, body)
	var p Problem
	if status, ok := errors.AsType[*adminclient.StatusError](err); ok && json.Unmarshal(status.Body, &p) == nil && p.Code != "" {
		return out, &control.Error{Code: p.Code, Field: p.Field, Action: p.Action, Err: errors.New(strings.TrimPrefix(p.Error, p.Field+": "))}
	}
	err = adminclient.Response{Body: raw, Err: err}.Decode(&out)
	return out, err
}

// Status mirrors the service's method.
func (c *Client) Status(ctx context.Context) (*control.Status, error) {
	return ask[*control.Status](ctx, c, "status", nil)
}

// History mirrors the service's method.
func (c *Client) History(ctx context.Context, expectHead string) (*control.History, error) {
	return ask[*control.History](ctx, c, "history?expect_head="+url.QueryEscape(expectHead), nil)
}

// Findings mirrors the service's method.
func (c *Client) Findings(ctx context.Context, all bool) ([]reconcile.Finding, error) {
	return ask[[]reconcile.Finding](ctx, c, "drift/findings?all="+strconv.FormatBool(all), nil)
}

// Participants mirrors the service's method.
func (c *Client) Participants(ctx context.Context) ([]registry.Participant, error) {
	return ask[[]registry.Participant](ctx, c, "participants", nil)
}

// Divergences mirrors the service's method.
func (c *Client) Divergences(ctx context.Context) (*control.Divergences, error) {
	return ask[*control.Divergences](ctx, c, "divergences", nil)
}

// Policy mirrors the service's method.
func (c *Client) Policy(ctx context.Context) (control.Policy, error) {
	return ask[control.Policy](ctx, c, "policy", nil)
}

// Preflight mirrors the service's method.
func (c *Client) Preflight(ctx context.Context, req control.MoveRequest) ([]control.Check, error) {
	return ask[[]control.Check](ctx, c, "moves/preflight", req)
}

// PlanMove mirrors the service's method. The actor is the token's owner.
func (c *Client) PlanMove(ctx context.Context, _ control.Actor, req control.MoveRequest) (*control.MovePlan, error) {
	return ask[*control.MovePlan](ctx, c, "moves/plan", req)
}
