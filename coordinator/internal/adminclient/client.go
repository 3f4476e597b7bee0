// Package adminclient calls the admin routes of a deployment's coordinators.
//
// A host whose packets are dropped never refuses a connection. The client therefore tries a region's next coordinator without
// waiting for a silent one, and limits the wait for regions that an operation does not need.
package adminclient

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/text"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/reconcile"
	"github.com/lockstep-tx/lockstep/region/topology"
)

const (
	// Silence is how long to wait for a region that an operation does not need.
	Silence = 1500 * time.Millisecond
	// RequestTimeout is the usual limit of one request.
	RequestTimeout = 5 * time.Second
	// stagger is how long to wait for one coordinator before also asking the next.
	stagger = 300 * time.Millisecond

	// MaxBytes limits a response. MaxScanBytes limits a page of a drift scan.
	MaxBytes     = 16 << 20
	MaxScanBytes = 256 << 20
)

// Client is safe for concurrent use.
type Client struct {
	file     *topology.File
	http     *http.Client
	token    string
	maxBytes int64
	// last maps each region to the address that answered most recently.
	last *sync.Map
}

// New returns a client for the coordinators in a regions file. The token may be empty. A timeout of 0 means none.
func New(file *topology.File, transport http.RoundTripper, token string, timeout time.Duration) *Client {
	return &Client{file, &http.Client{Timeout: timeout, Transport: transport, CheckRedirect: NoRedirect}, token, MaxBytes, &sync.Map{}}
}

// WithLimits returns a client with another request timeout and response size.
func (c *Client) WithLimits(timeout time.Duration, maxBytes int64) *Client {
	limited, client := *c, *c.http
	client.Timeout = timeout
	limited.http, limited.maxBytes = &client, maxBytes
	return &limited
}

// Timeout returns the limit of one request.
func (c *Client) Timeout() time.Duration { return c.http.Timeout }

// Addresses returns a region's admin addresses, starting with the one that answered most recently.
func (c *Client) Addresses(region string) []string {
	all := slices.Clone(c.file.Regions[region].Admin)
	if last, ok := c.last.Load(region); ok {
		at := slices.Index(all, last.(string))
		all[0], all[at] = all[at], all[0]
	}
	return all
}

// Call tries a region's coordinators one at a time and decodes the first successful response.
func (c *Client) Call(ctx context.Context, region, method, path string, out any) error {
	raw, err := c.InTurn(ctx, region, method, path, nil)
	if err != nil {
		return err
	}
	return json.Unmarshal(raw, out)
}

// InTurn tries a region's coordinators one at a time.
func (c *Client) InTurn(ctx context.Context, region, method, path string, body []byte) ([]byte, error) {
	var errs []error
	for _, base := range c.Addresses(region) {
		raw, err := c.send(ctx, method, base+path, body)
		if err == nil {
			c.last.Store(region, base)
			return raw, nil
		}
		errs = append(errs, err)
	}
	if len(errs) == 0 {
		return nil, fmt.Errorf("the regions file has no admin address of region %s", region)
	}
	return nil, errors.Join(errs...)
}

// CallAt calls one coordinator and decodes its response.
func (c *Client) CallAt(ctx context.Context, base, method, path string, out any) error {
	raw, err := c.send(ctx, method, base+path, nil)
	if err != nil {
		return err
	}
	return json.Unmarshal(raw, out)
}

func (c *Client) send(ctx context.Context, method, url string, body []byte) ([]byte, error) {
	return Send(ctx, c.http, c.token, method, url, body, c.maxBytes)
}

// Get decodes the answer to a GET. The client has the credentials.
func Get(ctx context.Context, client *http.Client, url string, maxBytes int64, out any) error {
	raw, err := Send(ctx, client, "", http.MethodGet, url, nil, maxBytes)
	return Response{Body: raw, Err: err}.Decode(out)
}

// Send makes one request. A status other than 200 is a *StatusError.
func Send(ctx context.Context, client *http.Client, token, method, url string, body []byte, maxBytes int64) (_ []byte, err error) {
	req, err := http.NewRequestWithContext(ctx, method, url, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	if token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}
	resp, err := client.Do(req)
	if err != nil {
		return nil, err
	}
	raw, err := io.ReadAll(io.LimitReader(resp.Body, maxBytes+1))
	if err := errors.Join(err, resp.Body.Close()); err != nil {
		return nil, err
	}
	if int64(len(raw)) > maxBytes {
		return nil, fmt.Errorf("%s: the answer is longer than %d bytes", req.URL, maxBytes)
	}
	if resp.StatusCode != http.StatusOK {
		return nil, &StatusError{URL: req.URL.String(), Code: resp.StatusCode, Status: resp.Status, Body: raw}
	}
	return raw, nil
}

// StatusError is a response other than 200.
type StatusError struct {
	URL, Status string
	Code        int
	Body        []byte
}

func (e *StatusError) Error() string {
	return fmt.Sprintf("%s: %s: %s", e.URL, e.Status, text.Escape(text.Shorten(string(e.Body), 200)))
}

// Is lets drift repair tell a refusal from a failure.
func (e *StatusError) Is(target error) bool { return reconcile.Refusal(e.Code, target) }

// HasStatus reports whether err is a coordinator's or a participant's response with one of the status codes.
func HasStatus(err error, codes ...int) bool {
	status, ok := errors.AsType[*StatusError](err)
	return ok && slices.Contains(codes, status.Code) || protocol.HasStatus(err, codes...)
}

// Rejected reports whether a server answered but refused the caller's credentials.
func Rejected(err error) bool { return HasStatus(err, http.StatusUnauthorized, http.StatusForbidden) }

// Response is one region's result of All.
type Response struct {
	Body []byte
	Err  error
}

// Decode returns the request's error, or decodes its body.
func (r Response) Decode(out any) error {
	if r.Err != nil {
		return r.Err
	}
	return json.Unmarshal(r.Body, out)
}

// All calls Any for every region except one, concurrently. If limit is not nil, it gives each region's timeout; 0 means none.
func (c *Client) All(ctx context.Context, except, path string, body []byte, limit func(region string) time.Duration) map[string]Response {
	out := map[string]Response{}
	var mu sync.Mutex
	var all sync.WaitGroup
	for _, region := range c.file.Names() {
		if region == except {
			continue
		}
		all.Go(func() {
			ctx := ctx
			if limit != nil && limit(region) > 0 {
				var cancel context.CancelFunc
				ctx, cancel = context.WithTimeoutCause(ctx, limit(region), fmt.Errorf("region %s did not respond within %v", region, limit(region)))
				defer cancel()
			}
			raw, err := c.Any(ctx, region, path, body)
			if err != nil && ctx.Err() != nil {
				err = context.Cause(ctx)
			}
			mu.Lock()
			defer mu.Unlock()
			out[region] = Response{raw, err}
		})
	}
	all.Wait()
	return out
}

// Any returns the first successful response of a region's coordinators. It uses POST if body is not nil.
// Several coordinators may receive the request, so it must be idempotent.
func (c *Client) Any(ctx context.Context, region, path string, body []byte) ([]byte, error) {
	method := http.MethodGet
	if body != nil {
		method = http.MethodPost
	}
	bases := c.Addresses(region)
	errs := []error{fmt.Errorf("no coordinator of region %s answers", region)}
	if len(bases) == 0 {
		return nil, errs[0]
	}
	type result struct {
		base string
		Response
	}
	var all sync.WaitGroup
	defer all.Wait() // after the cancel
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results := make(chan result, len(bases))
	started := 0
	startNext := func() {
		if started == len(bases) {
			return
		}
		base := bases[started]
		started++
		all.Go(func() {
			raw, err := c.send(ctx, method, base+path, body)
			results <- result{base, Response{raw, err}}
		})
	}
	startNext()
	late := time.NewTicker(stagger)
	defer late.Stop()
	for {
		select {
		case <-late.C:
		case r := <-results:
			if r.Err == nil {
				c.last.Store(region, r.base)
				return r.Body, nil
			}
			if errs = append(errs, r.Err); len(errs) > len(bases) {
				return nil, errors.Join(errs...)
			}
		}
		startNext()
	}
}
