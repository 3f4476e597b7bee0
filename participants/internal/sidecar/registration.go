package sidecar

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/lockstep-tx/lockstep/participants/barrier"
)

// This file refuses a client's try of a branch that was never registered. Its transaction could commit without it.
//
// The evidence of a registration is its promise, which stays behind when the account moves. Such a try is therefore admitted for
// a while after a move. No safety depends on that: the coordinator checks each commit, and releases holds that belong to none.

// homeHistory has the homes that the database had at two earlier times.
type homeHistory struct {
	mu           sync.Mutex
	older, newer []barrier.Home
}

// note must be called at the start, and once in each promiseLifetime.
func (h *homeHistory) note(ctx context.Context, b *barrier.Barrier) error {
	homes, err := b.State(ctx)
	if err != nil {
		return fmt.Errorf("read the homes of the accounts: %w", err)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.older, h.newer = h.newer, homes
	if h.older == nil {
		h.older = homes
	}
	return nil
}

// mayHaveMissedPromises reports whether a slot's home is elsewhere, or has arrived recently.
func (h *homeHistory) mayHaveMissedPromises(now barrier.Home) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	hasEverMoved := now.Epoch >= 2*barrier.RegionsFrom
	return !now.Here || hasEverMoved && !slices.Contains(h.older, now)
}

// requireRegistered judges a client's try that has no promise.
func (s *Sidecar) requireRegistered(ctx context.Context, k barrier.BranchKey, account string) error {
	if s.config.AllowUnregisteredTries {
		return nil
	}
	b := s.participant.Barrier()
	if isReplicated, err := b.IsReplicated(ctx); err != nil || !isReplicated { // Otherwise no coordinator asks for plans.
		return err
	}
	homes, err := b.State(ctx)
	if err != nil {
		return fmt.Errorf("read the home of account %q: %w", account, err)
	}
	i := slices.IndexFunc(homes, func(h barrier.Home) bool { return h.Slot == barrier.SlotOf(account) })
	if i < 0 || s.homes.mayHaveMissedPromises(homes[i]) {
		return nil
	}
	return fmt.Errorf("%w: branch %s of %s is not registered; register a branch before its try, with the same payload", barrier.ErrRefused, k.Branch, k.Gid)
}
