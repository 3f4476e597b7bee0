package signing

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/url"
	"time"
)

// ErrNoKey means that the service cannot call a URL.
var ErrNoKey = errors.New("calls to a URL are signed, so the service must run with --signing-key")

// ErrStatus marks an answer that is not 2xx.
var ErrStatus = errors.New("the answer was")

// Client sends signed requests, and follows no redirect. It is safe for concurrent use.
type Client struct {
	// CheckHost may forbid a request. It is optional, and must be set before the first one.
	CheckHost func(host string) error

	keys func() Keys
	http *http.Client
}

// NewClient keeps up to connections idle ones for each host. Without a key, every request fails with ErrNoKey.
func NewClient(keys func() Keys, connections int) *Client {
	transport := http.DefaultTransport.(*http.Transport).Clone()
	transport.MaxIdleConnsPerHost = connections
	return &Client{keys: keys, http: &http.Client{Transport: transport, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}}
}

// Post sends a JSON body and returns the start of a 2xx answer.
func (c *Client) Post(ctx context.Context, timeout time.Duration, merchant, url string, body any) (_ []byte, err error) {
	keys := c.keys()
	if keys.Current == nil {
		return nil, ErrNoKey
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	encoded, err := json.Marshal(body)
	if err != nil {
		return nil, err
	}
	request, err := NewRequest(ctx, keys.Current, merchant, http.MethodPost, url, encoded)
	if err != nil {
		return nil, err
	}
	if c.CheckHost != nil {
		if err := c.CheckHost(request.URL.Host); err != nil {
			return nil, err
		}
	}
	if keys.Next != nil {
		request.Header.Set(HeaderNextSignature, sign(keys.Next, request, encoded))
	}
	response, err := c.http.Do(request)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, response.Body.Close()) }()
	if response.StatusCode/100 != 2 {
		return nil, &statusError{response.StatusCode, response.Status, response.Header.Get("Retry-After")}
	}
	return io.ReadAll(io.LimitReader(response.Body, 4<<10))
}

// CheckURL returns an error unless a Client may call the URL.
func CheckURL(text string) error {
	if u, err := url.Parse(text); err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "" || u.User != nil || len(text) > 1024 {
		return errors.New("it must be an http or https URL of at most 1024 bytes, without credentials")
	}
	return nil
}
