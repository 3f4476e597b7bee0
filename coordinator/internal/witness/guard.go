package witness

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockstep-tx/lockstep/coordinator/clock"
	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/internal/tasks"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/journal"
	"github.com/lockstep-tx/lockstep/region/slot"
)

const (
	// turnEvery is how often a coordinator that commits advances the turn. An idle one only checks it, every idleTicks times.
	turnEvery = time.Second
	idleTicks = 5
	// roundTimeout limits one check of the stores.
	roundTimeout = 5 * time.Second
)

// Guard checks one coordinator's stores. Set its fields, call Admit, and then Keep.
type Guard struct {
	Region string
	Index  int
	// Cluster is the position of the coordinator's etcd among the region's Clusters, which is at least 1.
	Cluster, Clusters int
	Etcd              *clientv3.Client
	Journal           *journal.Journal
	Arbiter           *arbiter.Arbiter
	Others            Others
	Log               *slog.Logger
	// Location is where the etcd is now. With RefuseMoved, it must not have changed while a coordinator served.
	Location    string
	RefuseMoved bool
	// Pairing is nil unless coordinators may replace the journal's databases without an operator.
	Pairing Pairing

	// seen is the highest turn number that this process has found in etcd.
	seen atomic.Int64
	// committed means that the engine has written since the last turn.
	committed atomic.Bool
	// compared has the regions whose journals agreed with the stores. Only Admit and Keep use it.
	compared map[string]bool
}

// Pairing watches the journal on which the coordinator started. Its methods return a *Refusal if the coordinator must start again.
type Pairing interface {
	// CheckEtcd refuses an etcd that has been paired with another journal. It runs after every claim.
	CheckEtcd(ctx context.Context) error
	// CheckJournal refuses a journal with an empty database that a new start would accept.
	CheckJournal(ctx context.Context) error
}

func (g *Guard) slots() (first, last int) { return slot.ShardRange(g.Cluster, g.Clusters) }

// Admit returns nil once the stores hold the turn, and a *Refusal if they must not serve. After any other error, repeat it.
func (g *Guard) Admit(ctx context.Context) error {
	first, how, err := g.check(ctx)
	if err != nil {
		return err
	}
	if err := g.askOthers(ctx); err != nil {
		return err
	}
	if how == restored {
		if err := (restoredEtcd{g, first.localRev}).takeOpenRecords(ctx); err != nil {
			return fmt.Errorf("take the arbiter's open transactions into the restored etcd: %w", err)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, roundTimeout)
	defer cancel()
	for {
		s, how, err := g.check(ctx)
		if err != nil {
			return err
		}
		fresh, err := g.advance(ctx, s, how)
		switch {
		case fresh:
			if how != current {
				_, cause := s.judge()
				g.Log.Warn("the arbiter has accepted other stores for this region", "because", cause)
			} else if s.local.movedWhileServing(g.Location) {
				g.Log.Warn("starting although " + movedCause + "; make sure that it has stopped. --refuse-moved-etcd refuses such a start")
			}
			return nil
		case how == current && errors.Is(err, rpctypes.ErrNoSpace): // Only a running coordinator frees space.
			g.Log.Warn("starting without advancing the stores' turn", "err", err)
			g.committed.Store(true)
			return nil
		case err != nil && !errors.Is(err, errRace):
			return err
		}
	}
}

// check returns a *Refusal, with the state, unless the stores may take the next turn.
func (g *Guard) check(ctx context.Context) (*state, standing, error) {
	ctx, cancel := context.WithTimeout(ctx, roundTimeout)
	defer cancel()
	s, err := g.read(ctx)
	if err != nil {
		return nil, refused, err
	}
	how, cause := s.judge()
	if how == current && g.RefuseMoved && s.local.movedWhileServing(g.Location) {
		how, cause = refused, movedCause
	}
	if how == replacement {
		owners, err := g.Arbiter.Owners(ctx)
		if err != nil {
			return nil, refused, err
		}
		if !g.idle(owners) {
			how = refused
		}
	}
	if how == refused {
		return s, how, &Refusal{Cause: cause}
	}
	return s, how, nil
}

// Keep advances the turn until ctx ends, and returns a *Refusal if the stores must stop serving. An unreachable arbiter stops nothing.
func (g *Guard) Keep(ctx context.Context) error {
	for tick, failing := 1, false; ; tick++ {
		if !delay.Wait(ctx, clock.UntilTick(turnEvery)) {
			return nil
		}
		if !g.committed.Load() && tick%idleTicks != 0 {
			continue
		}
		err := g.Renew(ctx)
		if err == nil && tick%idleTicks == 0 {
			err = g.compareRegions(ctx)
		}
		if g.Pairing != nil && tick%idleTicks == 0 {
			err = errors.Join(err, g.Pairing.CheckJournal(ctx))
		}
		if refusal, ok := errors.AsType[*Refusal](err); ok {
			return refusal
		}
		if err != nil && !failing && ctx.Err() == nil {
			g.Log.Warn("the stores' turn could not be checked; serving continues", "err", err)
		}
		tasks.RoundEnded(ctx, err)
		failing = err != nil
	}
}

// Renew checks that the stores still hold the turn, and advances it if the engine has written since the last one.
func (g *Guard) Renew(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, roundTimeout)
	defer cancel()
	committed, advanced := g.committed.Swap(false), false
	defer func() {
		if committed && !advanced {
			g.committed.Store(true)
		}
	}()
	if err := g.checkEtcd(ctx); err != nil {
		return err
	}
	s, err := g.read(ctx)
	if err != nil {
		return err
	}
	if how, cause := s.judge(); how != current {
		return &Refusal{Cause: cause}
	}
	if !committed && s.local.has(s.bound.Turn) {
		return nil
	}
	// A turn that another coordinator began may predate this one's writes.
	if advanced, err = g.advance(ctx, s, current); errors.Is(err, errRace) {
		return nil
	}
	return err
}

// checkEtcd finds an etcd that was restored or marked under this process. It does not need the arbiter.
func (g *Guard) checkEtcd(ctx context.Context) error {
	seen := g.seen.Load() // before the read, which may otherwise be older
	l, _, err := readLocal(ctx, g.Etcd)
	switch {
	case err != nil:
		return err
	case l.Mark != "":
		return &Refusal{Cause: l.Mark}
	case l.Current.Number < seen:
		return g.mark(ctx, "its etcd was emptied or restored from a backup while a coordinator ran on it")
	}
	g.seen.CompareAndSwap(seen, l.Current.Number)
	if g.Pairing != nil {
		return g.Pairing.CheckEtcd(ctx)
	}
	return nil
}

// mark stores a cause in etcd, and returns its refusal.
func (g *Guard) mark(ctx context.Context, cause string) error {
	for {
		l, rev, err := readLocal(ctx, g.Etcd)
		if err == nil {
			l.Mark = cause
			_, err = writeLocal(ctx, g.Etcd, l, rev)
		}
		if errors.Is(err, errRace) {
			continue
		}
		if err != nil {
			g.Log.Error("the refusal could not be stored in etcd", "cause", cause, "err", err)
		}
		return &Refusal{Cause: cause}
	}
}

// Watch returns the store for the engine. It notes the engine's writes, and gives it no slot of an etcd that went back.
func (g *Guard) Watch(store engine.Store) engine.Store { return watchedStore{store, g} }

type watchedStore struct {
	engine.Store
	guard *Guard
}

// Commit implements engine.Store.
func (w watchedStore) Commit(ctx context.Context, b *engine.Batch) error {
	err := w.Store.Commit(ctx, b)
	if len(b.Puts)+len(b.Events) > 0 {
		w.guard.committed.Store(true)
	}
	return err
}

// Claim implements engine.Store. A holder numbers events from memory, so only a claim can read an outdated chain head.
func (w watchedStore) Claim(ctx context.Context, holder string, slots []int, epoch func(n int) uint64) ([]engine.Claim, error) {
	claims, err := w.Store.Claim(ctx, holder, slots, epoch)
	if len(claims) == 0 {
		return nil, err
	}
	w.guard.committed.Store(true)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), roundTimeout) // A slow claim has used up its own deadline.
	defer cancel()
	if stale := w.guard.checkEtcd(ctx); stale != nil {
		return nil, fmt.Errorf("check the etcd of the claimed slots: %w", stale)
	}
	return claims, err
}
