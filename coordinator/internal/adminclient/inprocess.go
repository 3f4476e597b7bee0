package adminclient

import (
	"bytes"
	"io"
	"net/http"
)

// InProcess returns a client that calls a handler directly. The handler sees the caller's context, and so its identity.
func InProcess(h http.Handler) *Single {
	return &Single{HTTP: &http.Client{Transport: inProcess{h}}, Base: "http://local"}
}

type inProcess struct{ http.Handler }

// RoundTrip implements http.RoundTripper.
func (p inProcess) RoundTrip(r *http.Request) (*http.Response, error) {
	w := &buffered{header: http.Header{}, status: http.StatusOK}
	p.ServeHTTP(w, r)
	return &http.Response{StatusCode: w.status, Status: http.StatusText(w.status), Header: w.header, Body: io.NopCloser(w)}, nil
}

type buffered struct {
	bytes.Buffer
	header http.Header
	status int
}

func (b *buffered) Header() http.Header    { return b.header }
func (b *buffered) WriteHeader(status int) { b.status = status }
