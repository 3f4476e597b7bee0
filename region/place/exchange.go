package place

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptrace"
	"time"

	"github.com/lockstep-tx/lockstep/region/protocol"
)

// This file makes requests to participants.

// movingTimeout bounds what takes the longer the more a slot's accounts have had to do: to release, to fetch and to adopt them. All of it
// is done again after a failure, so that a bound that is too low ends no move ever.
const movingTimeout = 5 * time.Minute

// quickTimeout is what a client without a timeout of its own gives a participant that says nothing.
const quickTimeout = 10 * time.Second

// demotionsAtOnce is low, because no payment waits for a demotion. More would take the connections of the participant's calls.
const demotionsAtOnce = 2

var errSilent = errors.New("it does not begin to answer")

// move has a participant release or adopt accounts, within movingTimeout. One that hangs would hold the others up for as long: it is
// found out before, by a question that its database answers at once.
func (p *Place) move(ctx context.Context, endpoint, path string, body []byte) error {
	var answers *protocol.StatusError
	if !p.hasJustDemoted(endpoint, path) {
		if err := p.checkResponsive(ctx, endpoint); err != nil && !errors.As(err, &answers) {
			return err
		}
	}
	// Each request occupies a database connection, and a returning region recovers hundreds of slots at once.
	queue, atOnce := endpoint, adoptionsAtOnce
	if path == protocol.Homes {
		queue, atOnce = endpoint+path, demotionsAtOnce
	}
	endTurn, err := p.awaitTurn(ctx, queue, atOnce)
	if err != nil {
		return err
	}
	defer endTurn()
	_, err = protocol.Client{HTTP: p.patient(), Endpoint: endpoint}.Do(ctx, http.MethodPost, path, body)
	if err == nil && path == protocol.Homes {
		p.demotedAt.Store(endpoint, time.Now())
	}
	return err
}

// hasJustDemoted spares a series of demotions the check before each one, which costs more than the demotion.
func (p *Place) hasJustDemoted(endpoint, path string) bool {
	at, hasDemoted := p.demotedAt.Load(endpoint)
	return path == protocol.Homes && hasDemoted && time.Since(at.(time.Time)) < 250*time.Millisecond
}

// awaitTurn waits until fewer than atOnce callers have a turn in a queue.
func (p *Place) awaitTurn(ctx context.Context, queue string, atOnce int) (endTurn func(), _ error) {
	entry, _ := p.moving.LoadOrStore(queue, make(chan struct{}, atOnce))
	turns := entry.(chan struct{})
	select {
	case turns <- struct{}{}:
		return func() { <-turns }, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// checkResponsive makes a participant read its database. Concurrent callers share one request, because a returning region
// recovers hundreds of slots at once and each request reads every fence row.
func (p *Place) checkResponsive(ctx context.Context, endpoint string) error {
	checked := p.healthChecks.DoChan(endpoint, func() (any, error) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cmp.Or(p.cfg.HTTP.Timeout, quickTimeout))
		defer cancel()
		return p.get(ctx, endpoint, protocol.State)
	})
	select {
	case result := <-checked:
		return result.Err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// fetch reads what a release gave, within movingTimeout; the answer must begin as soon as any other.
func (p *Place) fetch(ctx context.Context, endpoint, path string) ([]byte, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	silent := time.AfterFunc(cmp.Or(p.cfg.HTTP.Timeout, quickTimeout), func() { cancel(errSilent) })
	defer silent.Stop()
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotFirstResponseByte: func() { silent.Stop() }})
	raw, err := protocol.Client{HTTP: p.patient(), Endpoint: endpoint}.Do(ctx, http.MethodGet, path, nil)
	if err != nil && errors.Is(context.Cause(ctx), errSilent) {
		err = fmt.Errorf("%s: %w", endpoint, errSilent)
	}
	return raw, err
}

func (p *Place) patient() *http.Client {
	client := *p.cfg.HTTP
	client.Timeout = movingTimeout
	return &client
}

func (p *Place) get(ctx context.Context, endpoint, path string) ([]byte, error) {
	return p.roundTrip(ctx, http.MethodGet, endpoint, path, nil)
}

func (p *Place) post(ctx context.Context, endpoint, path string, v any) ([]byte, error) {
	body, err := json.Marshal(v)
	if err != nil {
		return nil, err
	}
	return p.postRaw(ctx, endpoint, path, body)
}

func (p *Place) postRaw(ctx context.Context, endpoint, path string, body []byte) ([]byte, error) {
	return p.roundTrip(ctx, http.MethodPost, endpoint, path, body)
}

func (p *Place) roundTrip(ctx context.Context, method, endpoint, path string, body []byte) ([]byte, error) {
	return protocol.Client{HTTP: p.cfg.HTTP, Endpoint: endpoint}.Do(ctx, method, path, body)
}
