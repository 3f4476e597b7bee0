// Package web sends the HTTP requests of the tools that drive a local deployment. Unlike package local, it builds on every platform.
package web

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"
)

// Request is an HTTP request to a local server. The defaults are GET and http.DefaultClient.
type Request struct {
	Client      *http.Client
	Method, URL string
	Header      map[string]string
	Body        []byte
	// JSON, if set, is encoded as the body.
	JSON any
	// Limit, if set, bounds the whole request.
	Limit time.Duration
}

// Send returns an answer of any status.
func (r Request) Send(ctx context.Context) (status int, answer []byte, err error) {
	if r.Limit > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, r.Limit)
		defer cancel()
	}
	if r.JSON != nil {
		if r.Body, err = json.Marshal(r.JSON); err != nil {
			return 0, nil, err
		}
	}
	request, err := http.NewRequestWithContext(ctx, r.Method, r.URL, bytes.NewReader(r.Body))
	if err != nil {
		return 0, nil, err
	}
	if len(r.Body) > 0 {
		request.Header.Set("Content-Type", "application/json")
	}
	for name, value := range r.Header {
		request.Header.Set(name, value)
	}
	response, err := cmp.Or(r.Client, http.DefaultClient).Do(request)
	if err != nil {
		return 0, nil, err
	}
	answer, err = io.ReadAll(response.Body)
	return response.StatusCode, answer, errors.Join(err, response.Body.Close())
}

// Read is Send with an error for every status but 200.
func (r Request) Read(ctx context.Context) ([]byte, error) {
	status, answer, err := r.Send(ctx)
	if err == nil && status != http.StatusOK {
		err = fmt.Errorf("%s: %d %s: %.2000s", r.URL, status, http.StatusText(status), bytes.TrimSpace(answer))
	}
	return answer, err
}

// Decode is Read for a JSON answer. With nil, it only checks the status.
func (r Request) Decode(ctx context.Context, into any) error {
	answer, err := r.Read(ctx)
	if err != nil || into == nil {
		return err
	}
	return json.Unmarshal(answer, into)
}
