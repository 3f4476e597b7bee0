package place

import (
	"context"
	"errors"
)

func (p *Place) roundEnded(ctx context.Context, err error) {
	if p.cfg.RoundEnded != nil {
		p.cfg.RoundEnded(ctx, err)
	}
}

// relayEnded reports the last results of all relays as one round, so that a working relay does not hide a failing one.
func (p *Place) relayEnded(ctx context.Context, r relay, err error) {
	p.relayResults.Store(r, err)
	var all error
	for _, result := range p.relayResults.Range {
		if failure, hasFailed := result.(error); hasFailed {
			all = errors.Join(all, failure)
		}
	}
	p.roundEnded(ctx, all)
}
