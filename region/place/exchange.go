package place

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptrace"
	"strings"
	"time"
)

// This file makes requests to participants.

// movingTimeout bounds what takes the longer the more a slot's accounts have had to do: to release, to fetch and to adopt them. All of it
// is done again after a failure, so that a bound that is too low ends no move ever.
const movingTimeout = 5 * time.Minute

// quickTimeout is what a client without a timeout of its own gives a participant that says nothing.
const quickTimeout = 10 * time.Second

var errSilent = errors.New("it does not begin to answer")

// move has a participant release or adopt accounts, within movingTimeout. One that hangs would hold the others up for as long: it is
// found out before, by a question that its database answers at once.
func (p *Place) move(ctx context.Context, endpoint, path string, body []byte) error {
	var answers *answerError
	if err := p.checkResponsive(ctx, endpoint); err != nil && !errors.As(err, &answers) {
		return err
	}
	// Each request occupies a database connection, and a returning region recovers hundreds of slots at once.
	entry, _ := p.moving.LoadOrStore(endpoint, make(chan struct{}, adoptionsAtOnce))
	select {
	case entry.(chan struct{}) <- struct{}{}:
		defer func() { <-entry.(chan struct{}) }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	_, err := exchange(ctx, p.patient(), http.MethodPost, endpoint, path, body)
	return err
}

// checkResponsive makes a participant read its database. Concurrent callers share one request, because a returning region
// recovers hundreds of slots at once and each request reads every fence row.
func (p *Place) checkResponsive(ctx context.Context, endpoint string) error {
	checked := p.healthChecks.DoChan(endpoint, func() (any, error) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cmp.Or(p.cfg.HTTP.Timeout, quickTimeout))
		defer cancel()
		return p.get(ctx, endpoint, "/lockstep/state")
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
	raw, err := exchange(ctx, p.patient(), http.MethodGet, endpoint, path, nil)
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

// answerError is an answer that is not 200.
type answerError struct {
	status int
	text   string
}

func (e *answerError) Error() string { return fmt.Sprintf("HTTP status %d: %s", e.status, e.text) }

// Is matches fs.ErrPermission if the participant refused the caller's credentials.
func (e *answerError) Is(target error) bool {
	return target == fs.ErrPermission && (e.status == http.StatusUnauthorized || e.status == http.StatusForbidden)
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

// answerBytesMax bounds what is read of an answer: a slot's accounts may be many.
const answerBytesMax = 256 << 20

func (p *Place) roundTrip(ctx context.Context, method, endpoint, path string, body []byte) ([]byte, error) {
	return exchange(ctx, p.cfg.HTTP, method, endpoint, path, body)
}

func exchange(ctx context.Context, client *http.Client, method, endpoint, path string, body []byte) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, method, strings.TrimSuffix(endpoint, "/")+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	resp, err := client.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	raw, err := io.ReadAll(io.LimitReader(resp.Body, answerBytesMax+1))
	if err != nil {
		return nil, err
	}
	if len(raw) > answerBytesMax {
		return nil, fmt.Errorf("%s%s: the answer is longer than %d bytes", endpoint, path, answerBytesMax)
	}
	if resp.StatusCode != http.StatusOK {
		return nil, &answerError{resp.StatusCode, strings.TrimSpace(strings.ToValidUTF8(string(raw[:min(len(raw), 300)]), "?"))}
	}
	return raw, nil
}
