package bench

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/deploy/local/web"
)

// HTTP is a client that keeps its connections open. It uses no proxy.
type HTTP struct{ *http.Client }

// NewHTTP returns a client. config is nil without TLS.
func NewHTTP(config *tls.Config) HTTP {
	return HTTP{&http.Client{Transport: &http.Transport{TLSClientConfig: config, MaxIdleConnsPerHost: 4096, IdleConnTimeout: time.Minute, DisableCompression: true}}}
}

// Response is a completely read HTTP response.
type Response struct {
	Status int
	Header http.Header
	Body   []byte
}

func (r Response) String() string { return fmt.Sprintf("status %d: %.300s", r.Status, r.Body) }

// Send makes one request. key is the idempotency key, or "".
func (h HTTP) Send(ctx context.Context, method, url, key, body string) (Response, error) {
	header := http.Header{}
	if key != "" {
		header.Set("Idempotency-Key", key)
	}
	return h.send(ctx, method, url, header, body)
}

// Call posts in as JSON, or sends a GET if in is nil.
func (h HTTP) Call(ctx context.Context, url string, header http.Header, in any) (Response, error) {
	if in == nil {
		return h.send(ctx, http.MethodGet, url, header, "")
	}
	body, err := json.Marshal(in)
	if err != nil {
		return Response{}, err
	}
	return h.send(ctx, http.MethodPost, url, header, string(body))
}

func (h HTTP) send(ctx context.Context, method, url string, header http.Header, body string) (Response, error) {
	request, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		return Response{}, err
	}
	maps.Copy(request.Header, header)
	if body != "" {
		request.Header.Set("Content-Type", "application/json")
	}
	response, err := h.Do(request)
	if err != nil {
		return Response{}, err
	}
	content, err := io.ReadAll(response.Body)
	return Response{response.StatusCode, response.Header, content}, errors.Join(err, response.Body.Close())
}

// Fetch returns the body of a GET request that answers 200.
func (h HTTP) Fetch(ctx context.Context, url string) ([]byte, error) { return h.get(url).Read(ctx) }

// FetchJSON decodes the body of a GET request.
func (h HTTP) FetchJSON(ctx context.Context, url string, into any) error {
	return h.get(url).Decode(ctx, into)
}

func (h HTTP) get(url string) web.Request {
	return web.Request{Client: h.Client, URL: url, Limit: 30 * time.Minute}
}

// SaveProfile writes a CPU profile of the coordinator with the given admin URL.
func (h HTTP) SaveProfile(ctx context.Context, admin string, d time.Duration, file string) error {
	profile, err := h.Fetch(ctx, fmt.Sprintf("%s/debug/pprof/profile?seconds=%.0f", admin, max(d.Seconds(), 1)))
	if err != nil {
		return err
	}
	return os.WriteFile(file, profile, 0o600)
}
