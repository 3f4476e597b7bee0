package engine

import (
	"context"
	"fmt"
	"slices"

	"github.com/lockstep-tx/lockstep/region/slot"
)

// Shards describes a region whose slots are spread over several stores by slot.ShardOf. A Runner holds only slots of its
// own shard and forwards other requests, so no batch, queue or limit is shared between stores.
type Shards interface {
	// Count is the number of shards, and Own is this process's.
	Count() int
	Own() int
	// Available returns a context that ends when the shard's store stops answering. Its cause wraps ErrUnavailable.
	// It only shortens waits; safety does not depend on it.
	Available(shard int) context.Context
}

// ShardError says that a shard cannot serve requests. It matches ErrUnavailable, but its text stands alone.
type ShardError string

func (e ShardError) Error() string { return string(e) }

// Unwrap returns ErrUnavailable.
func (ShardError) Unwrap() error { return ErrUnavailable }

// retryLater is the error of a transaction's request once its shard is unavailable.
func retryLater(available context.Context) error {
	return fmt.Errorf("%w; the outcome is unknown, so retry with the same gid", context.Cause(available))
}

// inShard reports whether this process may hold slot n.
func (r *Runner) inShard(n int) bool {
	s := r.cfg.Shards
	return s == nil || slot.ShardOf(n, s.Count()) == s.Own()
}

// candidates returns the members that share the slots of this process's shard.
func (r *Runner) candidates(v *View) []string {
	var ids []string
	for _, m := range v.Members {
		if r.cfg.Shards == nil || m.Shard == r.cfg.Shards.Own() {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// tryWhileAvailable is try, except that it stops waiting when the slot's store fails. The request may still take effect.
func (r *Runner) tryWhileAvailable(ctx context.Context, n int, req Request) (Reply, error) {
	s := r.cfg.Shards
	if s == nil || !r.ours(n) {
		return r.try(ctx, n, req)
	}
	available := s.Available(slot.ShardOf(n, s.Count()))
	if available.Err() != nil {
		return Reply{}, retryLater(available)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(available, cancel)()
	rep, err := r.try(ctx, n, req)
	if err != nil && available.Err() != nil {
		return Reply{}, retryLater(available)
	}
	return rep, err
}

// CheckShard returns an error that wraps ErrUnavailable if a shard's store does not answer or has no coordinator.
// It requires Config.Shards.
func (r *Runner) CheckShard(shard int) error {
	if err := context.Cause(r.cfg.Shards.Available(shard)); err != nil {
		return err
	}
	if v := r.view.Load(); v == nil || !slices.ContainsFunc(v.Members, func(m Member) bool { return m.Shard == shard }) {
		first, last := slot.ShardRange(shard, r.cfg.Shards.Count())
		return ShardError(fmt.Sprintf("no coordinator serves etcd cluster %d (slots %d-%d)", shard, first, last))
	}
	return nil
}

// checkListable refuses a listing that would omit the open transactions of a shard.
func (r *Runner) checkListable(f Filter) error {
	s := r.cfg.Shards
	if s == nil {
		return nil
	}
	for shard := range s.Count() {
		if f.Slot >= 0 && slot.ShardOf(f.Slot, s.Count()) != shard {
			continue
		}
		if err := r.CheckShard(shard); err != nil {
			return fmt.Errorf("the list would be incomplete: %w", err)
		}
	}
	return nil
}
