package branch

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/lockstep-tx/lockstep/participants/barrier"
)

// The databases are paired in two repeatable steps. Each records its position and a nonce, and then the hash of all nonces.
// A database with that hash proves its place without the others.

// bind verifies the databases that answer, or pairs all of them. It returns the error of each that does not answer.
func (s *Shards[T]) bind(ctx context.Context) (unreachable []error, err error) {
	found, unreachable, err := s.readAll(ctx)
	if err != nil {
		return nil, err
	}
	var sets []string
	for i, f := range found {
		if unreachable[i] == nil {
			sets = append(sets, f.Set)
		}
	}
	if sets = slices.Compact(sets); len(sets) == 1 && sets[0] != "" {
		s.set = sets[0]
		return unreachable, nil
	}
	if err := errors.Join(unreachable...); err != nil {
		return nil, fmt.Errorf("the assignment of the databases cannot be verified until all of them answer: %w", err)
	}
	for _, step := range []func(context.Context, []barrier.Shard) error{s.assign, s.complete, s.checkSet} {
		// Reading again also picks up the writes of another process that is pairing the same databases.
		if found, unreachable, err = s.readAll(ctx); err == nil {
			err = errors.Join(unreachable...)
		}
		if err == nil {
			err = step(ctx, found)
		}
		if err != nil {
			return nil, err
		}
	}
	return unreachable, nil
}

func (s *Shards[T]) readAll(ctx context.Context) (found []barrier.Shard, unreachable []error, err error) {
	found, unreachable = make([]barrier.Shard, s.Count()), make([]error, s.Count())
	var all sync.WaitGroup
	for i, d := range s.shards {
		all.Go(func() {
			var err error
			if found[i], err = s.read(ctx, d); err != nil {
				unreachable[i] = fmt.Errorf("database %d: %w", i, err)
			}
		})
	}
	all.Wait()
	for _, err := range unreachable {
		if errors.Is(err, barrier.ErrAssignment) {
			return nil, nil, fmt.Errorf("%w; no account was changed; see docs/scaling.md", err)
		}
	}
	return found, unreachable, nil
}

func setOf(found []barrier.Shard) string {
	h := sha256.New()
	for _, f := range found {
		h.Write([]byte(f.Nonce + "\n"))
	}
	return fmt.Sprintf("%x", h.Sum(nil))
}

// checkSet refuses a list in which a database was paired with other databases.
func (s *Shards[T]) checkSet(_ context.Context, found []barrier.Shard) error {
	s.set = setOf(found)
	for i, f := range found {
		if f.Set != "" && f.Set != s.set {
			return fmt.Errorf("%w: %s; no account was changed; "+
				"correct the list, or restore a lost database from its backup (see docs/scaling.md)", barrier.ErrAssignment, describeMismatch(found, i))
		}
	}
	return nil
}

// describeMismatch names the database that does not belong with database paired.
func describeMismatch(found []barrier.Shard, paired int) string {
	if i := slices.IndexFunc(found, func(f barrier.Shard) bool { return f.Count == 0 }); i >= 0 {
		return fmt.Sprintf("database %d is empty, but database %d is already paired with another database in that position", i, paired)
	}
	if i := slices.IndexFunc(found, func(f barrier.Shard) bool { return f.Set != found[paired].Set }); i >= 0 {
		return fmt.Sprintf("databases %d and %d were created in different lists, so one of them is foreign", min(i, paired), max(i, paired))
	}
	return fmt.Sprintf("database %d was created with other databases than those listed", paired)
}

func (s *Shards[T]) assign(ctx context.Context, found []barrier.Shard) error {
	if err := s.checkSet(ctx, found); err != nil {
		return err
	}
	for i, d := range s.shards {
		if found[i].Count != 0 {
			continue
		}
		if err := d.barrier.AssignShard(ctx, i, s.Count()); err != nil {
			return fmt.Errorf("database %d: %w", i, err)
		}
	}
	return nil
}

func (s *Shards[T]) complete(ctx context.Context, found []barrier.Shard) error {
	if err := s.checkSet(ctx, found); err != nil {
		return err
	}
	for i, d := range s.shards {
		if err := d.barrier.CompleteShard(ctx, s.set); err != nil {
			return fmt.Errorf("database %d: %w", i, err)
		}
	}
	return nil
}
