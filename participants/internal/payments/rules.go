package payments

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/problem"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/settings"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
)

// This file keeps faulty risk rules and routes out of the settings, and reports those that fail nevertheless.

// admitRules accepts the stored rules as they are, so that one from an older release does not block changes to other settings.
func (s *Service) admitRules(ctx context.Context, c *settings.Settings) error {
	fault := c.CheckNew()
	if fault == nil {
		return nil
	}
	switch stored, err := s.Settings.Fetch(ctx); {
	case err == nil && bytes.Equal(store.Encode(stored.Config), store.Encode(c.Config)):
		return nil
	case errors.Is(err, store.ErrUnavailable):
		return err
	}
	return problem.Invalid("", "%v", fault)
}

// checkRules is the background job through which lockstep region status names a failing rule.
func (s *Service) checkRules(ctx context.Context) (time.Duration, error) {
	var failing []error
	if s.risk.Failures.Any() {
		c, err := s.Settings.Current(ctx)
		if err != nil {
			return time.Second, fmt.Errorf("read the settings: %w", err)
		}
		failing = s.risk.Failures.Current(c.Rules(), s.store.Now())
	}
	s.metrics.failingRules.Set(float64(len(failing)))
	return time.Second, errors.Join(failing...)
}
