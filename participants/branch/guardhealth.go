package branch

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"time"
)

// This file reports a guard that turns all clients away, because Observe never sees their requests.

const (
	refusalsInARow = 5
	refusalsLast   = 10 * time.Second
)

// refusedClients counts the refusals since the guard last admitted a client.
type refusedClients struct {
	mu    sync.Mutex
	count int
	at    time.Time
	cause error
}

// noteClient ignores a certificate that the CA has never issued, so that a stranger cannot raise an alarm.
func (g *Guard) noteClient(r *http.Request, refusal error) {
	if r.Method == http.MethodGet || r.TLS == nil || len(r.TLS.PeerCertificates) == 0 {
		return
	}
	chain, validAt := r.TLS.PeerCertificates, time.Now()
	if validAt.After(chain[0].NotAfter) {
		validAt = chain[0].NotAfter
	}
	if refusal != nil && g.ca.Get().VerifyClient(chain, validAt) != nil {
		return
	}
	g.refused.note(refusal)
}

func (c *refusedClients) note(refusal error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.cause == nil || time.Since(c.at) > refusalsLast {
		c.count = 0
	}
	c.count++
	c.at = time.Now()
	c.cause = refusal
}

// checkClientsAdmitted asks the guard that has admitted the request of ctx, if any.
func checkClientsAdmitted(ctx context.Context) error {
	g, isGuarded := ctx.Value(guardedKey{}).(*Guard)
	if !isGuarded {
		return nil
	}
	c := &g.refused
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.cause == nil || c.count < refusalsInARow || time.Since(c.at) > refusalsLast {
		return nil
	}
	return fmt.Errorf("it has refused their last %d requests: %w", c.count, c.cause)
}
