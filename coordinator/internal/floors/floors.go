package floors

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/internal/access"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/journal"
	"github.com/lockstep-tx/lockstep/region/slot"
)

const (
	// unappliedMost is how many events of a chain the copies may lack for its slot to have a floor: each is looked at.
	unappliedMost = 500
	// chainsAtOnce are looked at side by side.
	chainsAtOnce = 8
)

// unapplied is the engine that participants clean their barriers by, where there are several regions: a finished transaction still counts
// while the accounts' copies here lack its effect, which comes as a call that meets the barrier.
type unapplied struct {
	access.Engine
	journal effects
	remote  func(context.Context) (map[int]HeldFloor, error)
}

// effects is what is read of the journal.
type effects interface {
	Applied(ctx context.Context) (map[[2]int]uint64, error)
	EventsAfter(ctx context.Context, origin, n int, after uint64, limit int) ([]record.Event, error)
	Row(ctx context.Context, gid txn.Gid) (*engine.Row, error)
}

// Floors is the engine's, and no later than the oldest transaction whose effects are on their way. A slot with many of these, or with some
// that are no longer kept, is left out.
func (u unapplied) Floors(ctx context.Context) (map[int]int64, error) {
	floors, err := u.Runner.Floors(ctx)
	if err != nil {
		return nil, err
	}
	remote, err := u.remote(ctx)
	if err != nil {
		return nil, err
	}
	var chains [][2]int
	for n, held := range remote {
		if _, own := floors[n]; own {
			continue
		}
		floors[n] = held.Floor
		for origin, seq := range held.Events {
			if seq > 0 {
				chains = append(chains, [2]int{origin, n})
			}
		}
	}
	return floors, lower(ctx, u.journal, floors, chains...)
}

// lower lowers floors to what the copies lack. The given chains are checked even if nothing of them has been applied.
func lower(ctx context.Context, j effects, floors map[int]int64, chains ...[2]int) error {
	applied, err := j.Applied(ctx) // after the floors: what has ended by them is in the journal
	if err != nil {
		return err
	}
	for _, chain := range chains {
		if _, ok := applied[chain]; !ok {
			applied[chain] = 0
		}
	}
	var mu sync.Mutex
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(chainsAtOnce)
	ours := maps.Clone(floors) // those that are lowered are written side by side
	for at, have := range applied {
		if _, held := ours[at[1]]; !held {
			continue
		}
		g.Go(func() error {
			events, err := j.EventsAfter(gctx, at[0], at[1], have, unappliedMost)
			oldest := int64(math.MaxInt64)
			if err == nil && len(events) < unappliedMost {
				oldest, err = oldestStart(gctx, j, events)
			}
			mu.Lock()
			defer mu.Unlock()
			switch {
			case errors.Is(err, journal.ErrTrimmed) || len(events) == unappliedMost:
				delete(floors, at[1])
				return nil
			case err != nil:
				return fmt.Errorf("what the copies lack: %w", err)
			}
			if has, held := floors[at[1]]; held {
				floors[at[1]] = min(has, oldest)
			}
			return nil
		})
	}
	return g.Wait()
}

// oldestStart returns the earliest time of the events' transactions: that of a gid, or else the start in its row.
func oldestStart(ctx context.Context, j effects, events []record.Event) (int64, error) {
	oldest := int64(math.MaxInt64)
	for i := range events {
		gid := events[i].Gid
		if t, timed := slot.TimeOf(string(gid)); timed {
			oldest = min(oldest, t.UnixMilli())
			continue
		}
		row, err := j.Row(ctx, gid)
		if err != nil {
			return 0, err
		}
		if row != nil && row.BegunAt > 0 { // An event without a row has no effect to apply.
			oldest = min(oldest, row.BegunAt)
		}
	}
	return oldest, nil
}
