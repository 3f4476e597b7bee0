package invoke

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/internal/dial"
	"github.com/lockstep-tx/lockstep/participants/branch/batchpb"
	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// This file sends HTTP requests to participants (ADR 6).

const (
	userAgent = "lockstep"
	// maxRequests bounds a call with its redirects, as in net/http.
	maxRequests = 10
)

// route identifies a set of reusable connections.
type route struct {
	host    string
	proxied bool
}

func (v *Invoker) newTransport(r route) (*http.Transport, error) {
	t := &http.Transport{
		TLSClientConfig: v.cfg.TLS.Clone(), TLSHandshakeTimeout: 10 * time.Second, ForceAttemptHTTP2: true,
		MaxIdleConnsPerHost: v.cfg.InFlightMax, IdleConnTimeout: 50 * time.Second,
		DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			return v.dial(ctx, network, address, address)
		},
	}
	if r.proxied { // The operator chose the proxy. send checks the destination.
		t.Proxy, t.DialContext = v.cfg.Proxy, dial.Dialer(dialer).DialContext
	}
	return t, nil
}

func branchHeader(c *engine.Call, withClientHeaders bool) http.Header {
	header := http.Header{"Content-Type": {"application/json"}, "User-Agent": {userAgent}}
	for name, value := range c.Headers {
		if !ours(name) && (withClientHeaders || strings.EqualFold(name, "Content-Type")) {
			header.Set(name, value)
		}
	}
	if contentType := header.Get("Content-Type"); header.Get("Accept") == "" && strings.Contains(contentType, "json") {
		header.Set("Accept", contentType)
	}
	if key := idempotencyKey(c); key != "" {
		header.Set(headerIdempotencyKey, key)
	}
	fence(c, header.Set)
	return header
}

// roundTrip makes a branch call. It follows only redirects that keep the method and body: a login page's 200 is not a confirm.
// Any client header may be a credential, so none is sent once a redirect has left the original server.
func (v *Invoker) roundTrip(ctx context.Context, c *engine.Call, method, target string, body []byte) (answer, error) {
	first, err := url.Parse(target)
	if err != nil {
		return answer{}, fmt.Errorf("bad branch url: %w", errors.Unwrap(err))
	}
	u, trusted := first, true
	for n := range maxRequests {
		header := branchHeader(c, trusted)
		if u.Scheme == "https" { // The request carries the coordinator's certificate to a URL that the application chose.
			header.Set(batchpb.CallHeader, url.Values{"gid": {string(c.Gid)}, "branch_id": {string(c.Branch)}, "op": {c.OpWord}, "trans_type": {c.Mode.String()}}.Encode())
		}
		var a answer
		err := v.cfg.Witness.Send(ctx, func(claim func(*engine.Call) string) (_ []string, err error) {
			if text := claim(c); text != "" && trusted {
				header.Set(storecheck.Header, text)
			}
			a, err = v.send(ctx, method, u, header, body)
			return a.header.Values(storecheck.Header), err
		})
		if unreachable, ok := errors.AsType[unreachableError](err); ok && n > 0 {
			err = unreachable.error // The call's own destination did answer.
		}
		location := a.header.Get("Location")
		follow := a.status == http.StatusTemporaryRedirect || a.status == http.StatusPermanentRedirect || a.status == http.StatusMovedPermanently && method == http.MethodGet
		if err != nil || !follow || location == "" {
			if offer := a.header.Get(batchpb.OfferHeader); offer != "" && n == 0 {
				v.offered(c, offer)
			}
			return a, err
		}
		next, err := u.Parse(location)
		if err != nil {
			return answer{}, fmt.Errorf("bad redirect: %w", errors.Unwrap(err))
		}
		u, trusted = next, trusted && sameServer(u, next)
	}
	return answer{}, errors.New("too many redirects")
}

// sameServer also accepts an upgrade from HTTP to HTTPS on the default ports.
func sameServer(from, to *url.URL) bool {
	return strings.EqualFold(from.Host, to.Host) && (from.Scheme == to.Scheme || to.Scheme == "https")
}

func (v *Invoker) send(ctx context.Context, method string, u *url.URL, header http.Header, body []byte) (a answer, err error) {
	request, err := http.NewRequestWithContext(ctx, method, u.String(), bytes.NewReader(body))
	if err != nil {
		return a, err
	}
	if request.Header, request.Host = header, header.Get("Host"); u.User != nil && header.Get("Authorization") == "" {
		password, _ := u.User.Password()
		request.SetBasicAuth(u.User.Username(), password)
	}
	proxy, err := v.cfg.Proxy(request)
	if proxy != nil {
		err = v.cfg.Allow.checkProxied(ctx, u.Host)
	}
	if err != nil {
		return a, err
	}
	err = v.http.use(ctx, route{u.Host, proxy != nil}, func(t *http.Transport) error {
		if err = v.passGate(ctx, u.String(), t); err == nil {
			a, err = v.exchange(t, request)
		}
		return err
	})
	return a, err
}

// exchange sends a request. If the server closed a reused connection without answering, it tries once more on a new one.
func (v *Invoker) exchange(t *http.Transport, request *http.Request) (answer, error) {
	var connected, idleClosed atomic.Bool
	response, err := t.RoundTrip(request.WithContext(httptrace.WithClientTrace(request.Context(), &httptrace.ClientTrace{
		GotConn:              func(info httptrace.GotConnInfo) { connected.Store(true); idleClosed.Store(info.Reused || info.WasIdle) },
		GotFirstResponseByte: func() { idleClosed.Store(false) },
	})))
	switch {
	case err == nil:
		return readAnswer(response)
	case !connected.Load():
		return answer{}, unreachableError{err}
	case !idleClosed.Load() || request.Context().Err() != nil || t.DisableKeepAlives:
		return answer{}, err
	}
	fresh := &http.Transport{TLSClientConfig: v.cfg.TLS.Clone(), TLSHandshakeTimeout: t.TLSHandshakeTimeout, ForceAttemptHTTP2: true,
		DialContext: t.DialContext, Proxy: t.Proxy, DisableKeepAlives: true}
	if request.Body, err = request.GetBody(); err != nil {
		return answer{}, err
	}
	return v.exchange(fresh, request)
}
