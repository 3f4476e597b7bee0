package arbiter

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/region/reconnect"
)

// CheckMembers probes each configured endpoint. A member's error is nil if it has a leader and no alarm.
func (a *Arbiter) CheckMembers(ctx context.Context) map[string]error {
	return a.TimeMembers(ctx, func(string, time.Duration, error) {})
}

// TimeMembers is CheckMembers, and passes each result to note.
func (a *Arbiter) TimeMembers(ctx context.Context, note func(endpoint string, took time.Duration, err error)) map[string]error {
	began := time.Now()
	ctx, cancel := context.WithTimeout(ctx, usageTimeout)
	defer cancel()
	out := map[string]error{}
	var mu sync.Mutex
	var probes sync.WaitGroup
	for _, endpoint := range a.cli.Endpoints() {
		probes.Go(func() {
			err := reconnect.WithCause(ctx, func(ctx context.Context) error {
				status, err := a.cli.Status(ctx, endpoint)
				if err == nil && len(status.Errors) > 0 {
					return memberErrors(status.Errors)
				}
				return err
			})
			if errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, reconnect.ErrNoConnection) {
				err = fmt.Errorf("no answer within %v; it is frozen, cut off, or cannot join the other members, as with a wrong certificate", usageTimeout)
			}
			mu.Lock()
			defer mu.Unlock()
			out[endpoint] = err
			note(endpoint, time.Since(began), err)
		})
	}
	probes.Wait()
	return out
}

// PeerURL returns where the other members call the one with a client endpoint, or "" if none advertises that endpoint.
func (a *Arbiter) PeerURL(ctx context.Context, endpoint string) (string, error) {
	got, err := a.cli.MemberList(ctx)
	if err != nil {
		return "", fmt.Errorf("list the arbiter's members: %w", err)
	}
	isEndpoint := func(url string) bool { return url == endpoint || strings.HasSuffix(url, "://"+endpoint) }
	for _, m := range got.Members {
		if slices.ContainsFunc(m.ClientURLs, isEndpoint) && len(m.PeerURLs) > 0 {
			return m.PeerURLs[0], nil
		}
	}
	return "", nil
}
