package invoke

import (
	"context"
	"net/http"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
)

// Witness tells a participant what its database has acknowledged, and learns from its answers.
type Witness interface {
	// Send runs send, which makes one request and returns the response's values of storecheck.Header. It may run it several times.
	// claim returns that header's value for a call, or "". After an error, the outcome of the request is unknown.
	Send(ctx context.Context, send func(claim func(*engine.Call) string) (answers []string, _ error)) error
}

// noWitness is for a coordinator without a registry of participants.
type noWitness struct{}

func noClaim(*engine.Call) string { return "" }

// Send implements Witness.
func (noWitness) Send(_ context.Context, send func(func(*engine.Call) string) ([]string, error)) error {
	_, err := send(noClaim)
	return err
}

func (v *Invoker) passGate(ctx context.Context, address string, via http.RoundTripper) error {
	if v.cfg.Gate == nil {
		return nil
	}
	if err := v.cfg.Gate(ctx, address, via); err != nil {
		return unreachableError{err}
	}
	return nil
}
