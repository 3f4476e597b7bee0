package wire

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strings"
	"sync/atomic"
	"time"
)

// Limits on what is read from a channel.
const (
	MessageMax      = 1 << 20
	StatementMax    = 1 << 30
	downloadTimeout = 10 * time.Minute
)

// Client sends HTTP requests without following redirects, and reports whether a failed request may have been sent.
type Client struct{ transport *http.Transport }

// Response is a complete HTTP response.
type Response struct {
	Status int
	Header http.Header
	Body   []byte
}

// NewClient returns a client with its own connection pool.
func NewClient() *Client {
	t := http.DefaultTransport.(*http.Transport).Clone()
	t.MaxIdleConnsPerHost = 32
	return &Client{transport: t}
}

// Close closes idle connections.
func (c *Client) Close() { c.transport.CloseIdleConnections() }

// Connect opens and closes a TCP connection to a URL's host, or to its proxy.
func (c *Client) Connect(ctx context.Context, address string) error {
	target, err := ParseURL(address)
	if err != nil {
		return err
	}
	proxy, err := c.transport.Proxy(&http.Request{URL: target})
	if err != nil {
		return fmt.Errorf("find the proxy for %s: %w", target.Host, err)
	}
	target = cmp.Or(proxy, target)
	conn, err := c.transport.DialContext(ctx, "tcp", net.JoinHostPort(target.Hostname(), cmp.Or(target.Port(), target.Scheme)))
	if err != nil {
		return err
	}
	return conn.Close()
}

// Call sends an API request.
func (c *Client) Call(ctx context.Context, method, address string, header http.Header, body string) (Response, error) {
	ctx, cancel := context.WithTimeout(ctx, CallTimeout)
	defer cancel()
	return c.send(ctx, method, address, header, body, MessageMax)
}

// Download fetches a statement.
func (c *Client) Download(ctx context.Context, address string, header http.Header) ([]byte, error) {
	if _, err := ParseURL(address); err != nil {
		return nil, NotSent(err)
	}
	ctx, cancel := context.WithTimeout(ctx, downloadTimeout)
	defer cancel()
	resp, err := c.send(ctx, http.MethodGet, address, header, "", StatementMax)
	if err != nil {
		return nil, err
	}
	if resp.Status != http.StatusOK {
		return nil, fmt.Errorf("HTTP status %d: %.200q", resp.Status, resp.Body)
	}
	return resp.Body, nil
}

func (c *Client) send(ctx context.Context, method, address string, header http.Header, body string, limit int64) (Response, error) {
	var connected atomic.Bool
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { connected.Store(true) }})
	req, err := http.NewRequestWithContext(ctx, method, address, strings.NewReader(body))
	if err != nil {
		return Response{}, NotSent(err)
	}
	if header != nil {
		req.Header = header
	}
	resp, err := c.transport.RoundTrip(req)
	if err != nil && !connected.Load() {
		return Response{}, NotSent(err)
	} else if err != nil {
		return Response{}, fmt.Errorf("no response from %s: %w", req.URL.Host, err)
	}
	var data []byte
	if resp.ContentLength <= limit {
		data, err = io.ReadAll(io.LimitReader(resp.Body, limit+1))
	}
	if err := errors.Join(err, resp.Body.Close()); err != nil {
		return Response{}, fmt.Errorf("reading the response from %s: %w", req.URL.Host, err)
	}
	if max(resp.ContentLength, int64(len(data))) > limit {
		return Response{}, fmt.Errorf("the response from %s exceeds %d bytes", req.URL.Host, limit)
	}
	return Response{Status: resp.StatusCode, Header: resp.Header, Body: data}, nil
}

// ParseURL accepts an https URL, or an http URL on loopback.
func ParseURL(address string) (*url.URL, error) {
	u, err := url.Parse(address)
	if err != nil || u.Hostname() == "" || u.Scheme != "https" && u.Scheme != "http" {
		return nil, fmt.Errorf("%.100q is not a URL that starts with https://", address)
	}
	if u.Scheme == "http" && !IsLoopback(u) {
		return nil, fmt.Errorf("host %s requires https://; http:// is allowed only on loopback", u.Host)
	}
	return u, nil
}

// IsLoopback reports whether u names this machine.
func IsLoopback(u *url.URL) bool {
	return u.Hostname() == "localhost" || net.ParseIP(u.Hostname()).IsLoopback()
}
