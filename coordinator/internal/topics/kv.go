package topics

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/dtmwire"
	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/region/arbiter"
)

const (
	// category is where DTM keeps its topics.
	category = "topics"
	// maxBytes limits a topic's name and list, so that a row with eight regions' lists fits into one etcd request.
	maxBytes = 128 << 10
	// arbiterTimeout limits a request's wait for the arbiter.
	arbiterTimeout = 10 * time.Second
)

// Config describes a coordinator.
type Config struct {
	Region  string
	Local   engine.KV
	Arbiter *arbiter.Arbiter
	// Survive means that it runs with --survive region.
	Survive bool
	// HasOlderPeer reports whether a coordinator of its region is known to ignore topics in the arbiter.
	HasOlderPeer func() bool
	Log          *slog.Logger
}

// KV is a region's engine.KV, whose topics are in the arbiter once the region has its marker.
// Revisions from the arbiter are negated, so that a row from the local store never matches one.
type KV struct {
	cfg   Config
	table table
	// isMarked caches the marker, which is never removed.
	isMarked atomic.Bool
	// importing admits one of this process's imports at a time.
	importing chan struct{}
}

// New wraps a region's KV. Call Run to import without waiting for a request.
func New(cfg Config) *KV {
	return &KV{cfg: cfg, table: table{cfg.Arbiter}, importing: make(chan struct{}, 1)}
}

// Find implements engine.KV.
func (k *KV) Find(ctx context.Context, cat, key string) (engine.KVPair, bool, error) {
	if isShared, err := k.usesArbiter(ctx, cat); err != nil || cat == markerCategory {
		return engine.KVPair{}, false, err
	} else if !isShared {
		return k.cfg.Local.Find(ctx, cat, key)
	}
	ctx, cancel := context.WithTimeout(ctx, arbiterTimeout)
	defer cancel()
	r, err := k.read(ctx, key)
	if err != nil || !r.effective(k.cfg.Region).exists() {
		return engine.KVPair{}, false, err
	}
	p, err := k.pairOf(r)
	return p, err == nil, err
}

// Scan implements engine.KV.
func (k *KV) Scan(ctx context.Context, cat, after string, limit int) ([]engine.KVPair, error) {
	if isShared, err := k.usesArbiter(ctx, cat); err != nil || cat == markerCategory {
		return nil, err
	} else if !isShared {
		return k.cfg.Local.Scan(ctx, cat, after, limit)
	}
	ctx, cancel := context.WithTimeout(ctx, arbiterTimeout)
	defer cancel()
	if err := k.importOnce(ctx); err != nil {
		return nil, err
	}
	rows, err := k.table.rows(ctx)
	if err != nil {
		return nil, err
	}
	var pairs []engine.KVPair
	for _, r := range rows {
		if r.name <= after || !r.effective(k.cfg.Region).exists() {
			continue
		}
		p, err := k.pairOf(r)
		if err != nil {
			return nil, err
		}
		if pairs = append(pairs, p); len(pairs) == limit {
			break
		}
	}
	return pairs, nil
}

// Set implements engine.KV.
func (k *KV) Set(ctx context.Context, p engine.KVPair) error {
	if isShared, err := k.usesArbiter(ctx, p.Cat); err != nil {
		return err
	} else if !isShared {
		return k.confirmLocal(ctx, p.Cat, k.cfg.Local.Set(ctx, p))
	}
	p.Version, p.UpdatedAt = p.Version+1, time.Now().UnixMilli()
	if p.Rev == 0 {
		p.Version, p.CreatedAt = 1, p.UpdatedAt
	}
	return k.change(ctx, p.Key, p.Rev, func(current list) (list, error) {
		next, err := newList(p)
		if isUnsubscribe := next.Subscribers < current.Subscribers; err == nil && isTooLarge(p) && !isUnsubscribe {
			err = &dtmwire.Fault{Kind: dtmwire.FaultInvalid, Text: fmt.Sprintf(
				"the topic's name, URLs and remarks would exceed %d KiB; nothing was changed; remove a subscriber or use another topic", maxBytes>>10)}
		}
		return next, err
	})
}

// Delete implements engine.KV.
func (k *KV) Delete(ctx context.Context, cat, key string, rev int64) error {
	if isShared, err := k.usesArbiter(ctx, cat); err != nil {
		return err
	} else if !isShared {
		return k.confirmLocal(ctx, cat, k.cfg.Local.Delete(ctx, cat, key, rev))
	}
	return k.change(ctx, key, rev, func(list) (list, error) { return list{}, nil })
}

func isTooLarge(p engine.KVPair) bool { return len(p.Key)+len(p.Value) > maxBytes }

// usesArbiter reports where a category is. It sets the marker if the region may import.
func (k *KV) usesArbiter(ctx context.Context, cat string) (bool, error) {
	if cat != category {
		return false, nil
	}
	if isMarked, err := k.hasMarker(ctx); isMarked || err != nil || !k.cfg.Survive {
		return isMarked, err
	}
	ctx, cancel := context.WithTimeout(ctx, arbiterTimeout)
	defer cancel()
	obstacle, err := k.tryMark(ctx)
	return err == nil && obstacle == "", err
}

// confirmLocal withholds the success of a local write that an import may have missed.
func (k *KV) confirmLocal(ctx context.Context, cat string, writeErr error) error {
	if writeErr != nil || cat != category {
		return writeErr
	}
	if isMarked, err := k.hasMarker(ctx); !isMarked {
		return err
	}
	return errors.New("the topics moved to the arbiter during this change, which may be lost; repeat the request")
}

// read imports first if the arbiter lacks the region's topics, as it does after a restore from an early backup.
func (k *KV) read(ctx context.Context, name string) (*row, error) {
	for {
		r, state, err := k.table.read(ctx, name)
		if err != nil || state.has(k.cfg.Region) {
			return r, err
		}
		if err := k.importOnce(ctx); err != nil {
			return nil, err
		}
	}
}

func (k *KV) pairOf(r *row) (engine.KVPair, error) {
	l := r.effective(k.cfg.Region)
	value, err := record.Decrypt(purpose, l.Value)
	if err != nil {
		return engine.KVPair{}, fmt.Errorf("topic %q: %w", r.name, err)
	}
	return engine.KVPair{Cat: category, Key: r.name, Value: string(value), Version: l.Changes, Rev: -r.rev, CreatedAt: l.CreatedAt, UpdatedAt: l.UpdatedAt}, nil
}

// change replaces the region's list if rev is still what Find would return, or 0 for a topic that Find would not find.
func (k *KV) change(ctx context.Context, name string, rev int64, replace func(current list) (list, error)) error {
	ctx, cancel := context.WithTimeout(ctx, arbiterTimeout)
	defer cancel()
	r, err := k.read(ctx, name)
	if err != nil {
		return err
	}
	current, conflict := r.effective(k.cfg.Region), fmt.Errorf("topic %q: %w", name, engine.ErrConflict)
	if isAsRead := current.exists() && rev == -r.rev || !current.exists() && rev == 0; !isAsRead {
		return conflict
	}
	next, err := replace(current)
	if err != nil {
		return err
	}
	r.change(k.cfg.Region, next)
	if err := k.table.write(ctx, r); errors.Is(err, arbiter.ErrChanged) {
		return conflict
	} else if err != nil || !r.isRegional() {
		return err
	}
	if err := k.table.collapse(ctx, name); err != nil {
		k.cfg.Log.Warn("a regional topic was changed, but not compared with the other regions' lists", "topic", name, "err", err)
	}
	return nil
}
