// Package testproxy keeps the tests' reverse proxies from causing faults of their own.
package testproxy

import (
	"bytes"
	"io"
	"net/http"
)

// Buffered reads each request's body before a reverse proxy gets it.
//
// An HTTP/1 server closes the body when the response begins. If the proxy's transport has not yet read the body's end by then,
// it closes its connection, and the client gets a truncated response.
func Buffered(proxy http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil {
			http.Error(w, "read the request: "+err.Error(), http.StatusBadGateway)
			return
		}
		r.Body = io.NopCloser(bytes.NewReader(body))
		proxy.ServeHTTP(w, r)
	})
}
