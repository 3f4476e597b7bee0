package balance

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/core"
	"github.com/lockstep-tx/lockstep/participants/internal/slottag"
	"github.com/lockstep-tx/lockstep/participants/payment"
	"github.com/lockstep-tx/lockstep/participants/replicated"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file spreads the service over several databases. Each has a Service of its own, which serves its branches.
// The Service in front of them has no database, and serves the API.
// An order and its keys are in their merchant's slot, so they are always read from one database.

// OpenSharded is New for several databases. It sets o.Account and o.Setup. The caller closes the shards.
func OpenSharded(ctx context.Context, options Options, name string, c Coordinator, o branch.ShardOptions[*Service]) (_ *Service, _ *branch.Shards[*Service], err error) {
	front := &Service{options: options, name: name, coordinator: c, log: o.Options.Log}
	front.mergeReplicaReads()
	o.Account = accountOf
	o.Setup = func(ctx context.Context, p *branch.Participant) (*Service, error) {
		position, err := p.Barrier().Shard(ctx)
		if err != nil {
			return nil, err
		}
		database, err := New(ctx, options, name, p, c, front.log)
		if err != nil {
			return nil, err
		}
		database.front = front
		// A payment's accounts are in different databases, so only their sum balances. The first reports it.
		p.ReportInvariants(nil)
		if position.Index == 0 {
			p.ReportInvariants(front.invariantsOfAll)
		}
		return database, nil
	}
	front.shards, err = branch.OpenShards(ctx, o)
	return front, front.shards, err
}

// accountOf returns "" for a malformed payload, which its branch then rejects.
func accountOf(payload []byte) string {
	var p struct{ Account string }
	if json.Unmarshal(payload, &p) != nil {
		return ""
	}
	return p.Account
}

// Barrier returns the barrier of a service with one database.
func (s *Service) Barrier() *barrier.Barrier { return s.participant.Barrier() }

// CheckStores returns barrier.ErrUntrusted if a database is empty, foreign or outdated. It skips those that are unavailable.
func (s *Service) CheckStores(ctx context.Context) error {
	if s.shards == nil {
		return s.Barrier().CheckStore(ctx)
	}
	for i := range s.shards.Count() {
		if database, unavailable := s.shards.At(i); unavailable == nil {
			if err := database.CheckStores(ctx); err != nil {
				return fmt.Errorf("database %d: %w", i, err)
			}
		}
	}
	return nil
}

// survivesRegion is branch.Participant.SurvivesRegion of the first database that is available.
func (s *Service) survivesRegion(ctx context.Context) (survives bool, err error) {
	if s.shards == nil {
		return s.participant.SurvivesRegion(ctx)
	}
	for i := range s.shards.Count() {
		var database *Service
		if database, err = s.shards.At(i); err != nil {
			continue
		}
		if survives, err = database.survivesRegion(ctx); err == nil {
			break
		}
	}
	return survives, err
}

// Observe is branch.Participant.Observe, with one database or several.
func (s *Service) Observe(api http.Handler, ready func(context.Context) error) http.Handler {
	if s.shards != nil {
		return s.shards.Observe(api, ready)
	}
	return s.participant.Observe(api, ready)
}

func (s *Service) reportJob(name string, err error) {
	if s.shards != nil {
		s.shards.ReportJob(name, err)
		return
	}
	s.participant.ReportJob(name, err)
}

// CheckWritable fails if the only database takes no writes. With several, the service stays ready while some of them do.
func (s *Service) CheckWritable(ctx context.Context) error {
	if s.shards != nil {
		return nil
	}
	return s.Barrier().CheckWritable(ctx)
}

func (s *Service) databaseAt(i int) (*Service, error) {
	database, err := s.shards.At(i)
	if err != nil {
		return nil, payment.NewProblem("region_unavailable", "", err.Error())
	}
	return database, nil
}

// databaseOf returns the service whose database has an account.
func (s *Service) databaseOf(id string) (*Service, error) {
	if s.shards == nil {
		return s, nil
	}
	return s.databaseAt(slot.ShardOf(slot.Of(id), s.shards.Count()))
}

// eachDatabase visits the databases in order, also after a failure.
func (s *Service) eachDatabase(visit func(database *Service) error) (failures error) {
	if s.shards == nil {
		return visit(s)
	}
	for i := range s.shards.Count() {
		database, err := s.databaseAt(i)
		if err == nil {
			err = visit(database)
		}
		failures = errors.Join(failures, err)
	}
	return failures
}

// readFromAll is readLocally over several databases.
func (s *Service) readFromAll(ctx context.Context, ids []string) (map[string]replicated.Reading[core.Account], error) {
	groups := map[*Service][]string{}
	for _, id := range ids {
		database, err := s.databaseOf(id)
		if err != nil {
			return nil, err
		}
		groups[database] = append(groups[database], id)
	}
	var mu sync.Mutex
	var reads errgroup.Group
	all := make(map[string]replicated.Reading[core.Account], len(ids))
	for database, ids := range groups {
		reads.Go(func() error {
			found, err := database.readLocally(ctx, ids)
			mu.Lock()
			defer mu.Unlock()
			maps.Copy(all, found)
			return err
		})
	}
	return all, reads.Wait()
}

var errMoving = errors.New("accounts are moving between regions")

// invariantsOfAll is invariants over several databases. isHome comes from the first, and the others move their slots at other moments.
// A replica has no holds, so the totals count only if each database agrees with isHome throughout.
func (s *Service) invariantsOfAll(ctx context.Context, isHome func(string) bool) (none branch.Invariants, _ error) {
	before, err := s.homes(ctx)
	if err != nil {
		return none, err
	}
	if slices.ContainsFunc(before, func(h barrier.Home) bool { return h.Here != isHome(slottag.Of(h.Slot)) }) {
		return none, errMoving
	}
	found, err := s.invariants(ctx, isHome)
	if err != nil {
		return none, err
	}
	after, err := s.homes(ctx)
	if err == nil && !slices.Equal(before, after) {
		return none, errMoving
	}
	return found, err
}

// homes returns the fence rows of all databases.
func (s *Service) homes(ctx context.Context) (all []barrier.Home, _ error) {
	err := s.eachDatabase(func(database *Service) error {
		homes, err := database.Barrier().State(ctx)
		all = append(all, homes...)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("read the fences: %w", err)
	}
	return all, nil
}
