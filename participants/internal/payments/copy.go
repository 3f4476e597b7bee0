package payments

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/signing"
)

// This file keeps a restored copy away from its original's channels, merchants and subscribers.
// Otherwise it would void the original's open card payments, and announce test payments as real ones.

// anyDestination in Config.CopyMayCall permits every call.
const anyDestination = "*"

// confineIfCopy must precede the first call to a channel, a URL or a topic.
func (s *Service) confineIfCopy(ctx context.Context, client *signing.Client) error {
	isCopy, err := s.participant.Barrier().IsRestoredCopy(ctx)
	if err != nil {
		return fmt.Errorf("check whether the database is a restored copy: %w", err)
	}
	if !isCopy {
		return nil
	}
	for _, name := range slices.Sorted(maps.Keys(s.Channels)) {
		if err := s.requirePermitted("channel", name); err != nil {
			return err
		}
	}
	client.CheckHost = func(host string) error { return s.requirePermitted("host", host) }
	if publish := s.Publish; publish != nil {
		s.Publish = func(ctx context.Context, topic string, keys []string, values [][]byte) error {
			if err := s.requirePermitted("topic", topic); err != nil {
				return err
			}
			return publish(ctx, topic, keys, values)
		}
	}
	s.Log.Warn("this database is a restored copy, so the service calls only what --copy-may-call lists", "permitted", s.CopyMayCall)
	return nil
}

func (s *Service) requirePermitted(kind, name string) error {
	destination := kind + "=" + name
	if slices.Contains(s.CopyMayCall, destination) || slices.Contains(s.CopyMayCall, anyDestination) {
		return nil
	}
	return fmt.Errorf("this database is a restored copy, and its original may use the %s %s; if it does not, pass --copy-may-call %q", kind, name, destination)
}
