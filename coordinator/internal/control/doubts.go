package control

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/coordinator/api/admin"
	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/coordinator/internal/text"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/failover"
)

// This file checks that the list of transactions in doubt is complete after a failover.
// Coordinators build that list in the background, from the open tries at surviving participants.

// doubtsWait allows for two retries of the coordinators' search, which repeats every 10 seconds.
const doubtsWait = 30 * time.Second

// awaitDoubts waits until the failover's target has a record of every open try in the moved slots.
// Its error explains why the list may be incomplete.
func (s Moves) awaitDoubts(ctx context.Context, plan *failover.Plan) error {
	owners, err := s.owners(ctx)
	if err != nil {
		return err
	}
	recovering := slices.DeleteFunc(slices.Clone(plan.Slots), func(n int) bool { return owners[n].Region != plan.To || owners[n].Lost == 0 })
	if len(recovering) == 0 {
		return nil
	}
	participants, err := s.databases(ctx)
	if err != nil {
		return err
	}
	limit := func(region string) time.Duration {
		if region == plan.To {
			return s.Timeout
		}
		return adminclient.Silence // That region may be down too.
	}
	return s.awaitRecords(ctx, plan.To, doubtsWait, func() ([]txn.Gid, error) {
		open := &Exposure{Tries: map[txn.Gid][]OpenBranch{}}
		if s.addTries(ctx, open, plan.From, participants, recovering, limit); len(open.Unasked) > 0 {
			return nil, fmt.Errorf("open tries could not be read from %s", strings.Join(open.Unasked, ", "))
		}
		return slices.Sorted(maps.Keys(open.Tries)), nil
	})
}

// awaitRecords waits until a region has a record of every open transaction. It repeats openGids, because a try can end without a record.
func (s Moves) awaitRecords(ctx context.Context, region string, wait time.Duration, openGids func() ([]txn.Gid, error)) error {
	for deadline := time.Now().Add(wait); ; {
		gids, err := openGids()
		if err != nil {
			return err
		}
		if err = s.checkRecords(ctx, region, gids); err == nil || time.Now().After(deadline) {
			return err
		}
		if err := delay.Sleep(ctx, 500*time.Millisecond); err != nil {
			return err
		}
	}
}

// checkRecords fails at the first transaction that a region does not show.
func (s Moves) checkRecords(ctx context.Context, region string, gids []txn.Gid) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(16)
	for _, gid := range gids {
		g.Go(func() error {
			ctx, cancel := s.within(ctx)
			defer cancel()
			err := s.Regions.Call(ctx, region, http.MethodGet, withGid("/v1/transaction", string(gid)), &admin.Transaction{})
			if adminclient.HasStatus(err, http.StatusNotFound) {
				return fmt.Errorf("%s has no record of %q yet; see its coordinators' logs", region, gid)
			} else if err != nil {
				return fmt.Errorf("%q could not be read in %s: %s", gid, region, text.Shorten(err.Error(), 200))
			}
			return nil
		})
	}
	return g.Wait()
}
