package place

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"

	"github.com/lockstep-tx/lockstep/coordinator/clock"
	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/history"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file repairs the accounts that an adoption has blocked. Their blocks are its only state, and several coordinators may run it at once.

const (
	repairsAtOnce = 4
	// longestRepairPause limits the cost of an account that needs an operator.
	longestRepairPause = 2 * time.Minute
)

// repairAdoptions runs after each adoption, which includes the one after a start, and repeats until no such account is left.
func (p *Place) repairAdoptions(ctx context.Context) {
	var retryAt time.Time
	warning := rate.Sometimes{Interval: time.Minute} // Beside a dead participant, an adoption is repeated every second.
	for pause := time.Second; ; {
		if !delay.Wait(ctx, clock.UntilTick(time.Second)) {
			return
		}
		if p.adopted.Swap(false) {
			pause = time.Second
		} else if retryAt.IsZero() || time.Now().Before(retryAt) {
			continue
		}
		retryAt = time.Time{}
		if err := p.repairParticipants(ctx); err != nil && ctx.Err() == nil {
			warning.Do(func() {
				p.cfg.Log.Warn("could not check or repair the accounts that a handover has blocked; retrying", "in", pause, "err", err)
			})
			retryAt = time.Now().Add(pause)
			pause = min(2*pause, longestRepairPause)
		}
	}
}

func (p *Place) repairParticipants(ctx context.Context) error {
	parts, err := p.movable()
	var repairs errgroup.Group
	repairs.SetLimit(repairsAtOnce)
	for _, part := range parts {
		if !part.Compacts {
			continue
		}
		blocked, listErr := p.BlockedAccounts(ctx, &part)
		err = errors.Join(err, listErr)
		for _, account := range blocked {
			if !history.IsAdoptionBlock(account.Cause) {
				continue
			}
			repairs.Go(func() error {
				if err := p.repairAccount(ctx, &part, account.Account); err != nil {
					return fmt.Errorf("participant %s, account %q: %w", part.Name, account.Account, err)
				}
				return nil
			})
		}
	}
	return errors.Join(err, repairs.Wait())
}

func (p *Place) repairAccount(ctx context.Context, part *registry.Participant, id string) error {
	owners, n := p.Owners(), slot.Of(id)
	switch {
	case owners == nil:
		return errors.New("the slots' owners are not known yet")
	case owners[n].Region != p.cfg.Self || owners[n].Forced(): // No release describes it, so it is left to drift repair.
		return nil
	case len(owners.Unrecovered()) > 0: // That region may have postings past its seals.
		return errors.New("a region has not recovered from its failover")
	}
	ctx, cancel := context.WithTimeout(ctx, movingTimeout)
	defer cancel()
	snapshot, from, err := p.released(ctx, part, engine.Move{Slot: n, Owner: owners[n]})
	if err != nil || snapshot == nil {
		return err
	}
	ctx, stop := p.untilFailedOver(ctx, from)
	defer stop()
	c := p.catchUp(part, from)
	if err := c.RestoreHolds(ctx, id, history.Release{Slot: n, Epoch: int64(owners[n].Epoch), Snapshot: snapshot}); err != nil {
		return err
	}
	if from == p.cfg.Self { // A comparison with itself would prove nothing.
		return nil
	}
	if err := c.Repair(ctx, id); err != nil {
		return err
	}
	p.cfg.Log.Info("a blocked account was repaired", "participant", part.Name, "slot", n, "from", from)
	return nil
}
