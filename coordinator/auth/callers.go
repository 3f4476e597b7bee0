package auth

import (
	"crypto/sha256"
	"errors"
	"net/http"
)

// ErrUnavailable means that a credential could not be checked. The caller may retry.
var ErrUnavailable = errors.New("the identity provider is unavailable")

// CallerOf returns the bearer token and the verified client certificate of a request.
func CallerOf(r *http.Request) Caller {
	c := Caller{Token: bearerOf(r.Header.Get("Authorization")), Remote: r.RemoteAddr}
	if r.TLS != nil && len(r.TLS.VerifiedChains) > 0 {
		c.Certs = r.TLS.VerifiedChains[0]
	}
	return c
}

// IdentifyTokenHash looks up a token's SHA-256 hash in the current tokens file.
func (g *Guard) IdentifyTokenHash(hash [sha256.Size]byte) (Identity, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.refresh()
	id, ok := g.tokens[hash]
	if !ok {
		return Identity{}, ErrBadToken
	}
	return id, nil
}

// AuditRefusal logs a refused request, subject to the guard's rate limit for such lines.
func (g *Guard) AuditRefusal(r *http.Request, id Identity, err error) {
	g.refused(r.Method+" "+r.URL.Path, id, r.RemoteAddr, err)
}

// AuditDenial is AuditRefusal for an action that was refused after its route had admitted the caller.
func (g *Guard) AuditDenial(action string, id Identity, err error) { g.refused(action, id, "", err) }
