package messages

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/settings"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/signing"
)

// This file pauses all of a process's requests to a URL that has asked for that. Waiting uses up no try.

var errPaused = errors.New("the receiver has asked for a pause")

// errRateLimited is the answer 429 of a receiver that accepts other messages. It is healthy, so this uses up no try either.
// A receiver that accepts nothing uses them up, so its messages are abandoned and reported.
var errRateLimited = fmt.Errorf("%w: it limits its rate", errPaused)

// healthyFor is how long a receiver counts as healthy after it has accepted a message, beyond the pause that it asks for.
const healthyFor = 10 * time.Minute

// post sends a message, or returns errPaused. After 429 without Retry-After, the pause is the first interval of the settings.
func (s *Sender) post(ctx context.Context, c *settings.Settings, merchant, url string, body any) error {
	if s.Store.Now().Before(s.pausedUntil(url)) {
		return errPaused
	}
	_, err := s.Client.Post(ctx, notifyTimeout, merchant, url, body)
	now := s.Store.Clock()
	if err == nil {
		s.accepted.Store(url, now)
		return nil
	}
	pause := signing.RetryAfter(err, now)
	if pause == 0 && signing.TooManyRequests(err) {
		pause = time.Duration(c.NotifySeconds[0]) * time.Second
	}
	if until := now.Add(pause); pause > 0 && until.After(s.pausedUntil(url)) {
		s.pauses.Store(url, until)
	}
	if accepted, ok := s.accepted.Load(url); ok && signing.TooManyRequests(err) && now.Sub(accepted.(time.Time)) < pause+healthyFor {
		return errRateLimited
	}
	return err
}

// pausedUntil returns the end of a URL's last pause, or the zero time.
func (s *Sender) pausedUntil(url string) time.Time {
	stored, _ := s.pauses.Load(url)
	until, _ := stored.(time.Time)
	return until
}
