package balance

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/core"
	"github.com/lockstep-tx/lockstep/participants/payment"
	"github.com/lockstep-tx/lockstep/participants/replicated"
	"github.com/lockstep-tx/lockstep/region/batching"
)

// load reads accounts in their homes. For a home that cannot be read, it takes this region's replica.
func (s *Service) load(ctx context.Context, ids ...string) (core.View, error) {
	return s.loadView(ctx, ids, false)
}

func (s *Service) loadView(ctx context.Context, ids []string, mayBeProvisional bool) (core.View, error) {
	if len(ids) == 0 {
		return nil, nil
	}
	values, readErr := s.coordinator.Read(ctx, &client.ReadRequest{Participant: s.name, Accounts: ids, Provisional: mayBeProvisional})
	var stale []string
	loaded := core.View{}
	for _, id := range ids {
		var snap core.Snapshot
		var err error
		if i := slices.IndexFunc(values, func(value *client.AccountValue) bool { return value.GetAccount() == id }); i < 0 {
			snap.Stale = coordinatorProblem("", readErr)
		} else if snap, err = core.SnapshotOf(values[i]); err != nil {
			return nil, fmt.Errorf("decode account %q: %w", id, err)
		}
		if snap.Survives {
			s.hasSeenSurvival.Store(true)
		}
		if snap.Stale != nil {
			stale = append(stale, id)
		}
		loaded[id] = snap
	}
	replicas, err := s.readReplicas(ctx, stale)
	if err != nil {
		return nil, errors.Join(loaded[stale[0]].Stale, err)
	}
	for _, id := range stale {
		snap := loaded[id]
		snap.Account = replicas[id].State
		loaded[id] = snap
	}
	return loaded, nil
}

// readReplicas is readLocally in a query that concurrent requests share. During a handover or failover, hundreds of them poll
// their accounts, and would take every connection from the batches that they wait for.
func (s *Service) readReplicas(ctx context.Context, ids []string) (map[string]replicated.Reading[core.Account], error) {
	if len(ids) == 0 {
		return nil, nil
	}
	found, shared, err := s.replicaReads.Read(ctx, ids)
	if err != nil && shared { // The cause may be another request's account.
		return s.readLocally(ctx, ids)
	}
	return found, err
}

func (s *Service) mergeReplicaReads() {
	s.replicaReads = &batching.Merger[replicated.Reading[core.Account]]{Fetch: s.readLocally, Timeout: grace}
}

// refPattern matches the hash in a payment or order id.
var refPattern = regexp.MustCompile(`^[0-9a-f]{28}$`)

// readAtHome serves /lockstep/read. It returns the accounts whose home is here. For an order's ref it returns the account's id.
func (s *Service) readAtHome(ctx context.Context, ids []string) (any, error) {
	found := make(map[string]any, len(ids))
	ids, err := s.answerPosted(ctx, ids, found)
	if err == nil {
		ids, err = s.answerUnlogged(ctx, ids, found)
	}
	if err != nil {
		return nil, err
	}
	var accounts []string
	for _, id := range ids {
		if !refPattern.MatchString(id) {
			accounts = append(accounts, id)
			continue
		}
		var err error
		if found[id], err = s.findLocally(ctx, id); err == nil && found[id] == "" {
			err = s.CheckStores(ctx) // Only a current database can say that an order does not exist.
		}
		if err != nil {
			return nil, err
		}
	}
	local, err := s.readLocally(ctx, accounts)
	if err != nil {
		return nil, err
	}
	for _, id := range accounts {
		if local[id].Home {
			found[id] = local[id].State
		}
	}
	return found, nil
}

// readLocally returns this region's state of accounts. A key's account includes the bindings that orders have in their stamps.
//
// The orders are looked up before the accounts are read. A receipt holds the key's own account before it erases the stamp, so the
// result has a binding in one place or the other.
func (s *Service) readLocally(ctx context.Context, ids []string) (map[string]replicated.Reading[core.Account], error) {
	if len(ids) == 0 {
		return nil, nil
	}
	if s.shards != nil {
		return s.readFromAll(ctx, ids)
	}
	orders, err := s.ordersOfKeys(ctx, ids)
	if err != nil {
		return nil, err
	}
	found, err := s.accounts.ReadAll(ctx, slices.Concat(ids, orders))
	if err != nil {
		return nil, err
	}
	for _, reading := range found {
		if reading.Err != nil {
			return nil, reading.Err
		}
	}
	for _, order := range orders {
		binding := found[order].State.StampBinding()
		if key, wanted := found[binding.Account]; wanted {
			key.State = key.State.WithBinding(binding)
			found[binding.Account] = key
		}
	}
	return found, nil
}

func (s *Service) findLocally(ctx context.Context, ref string) (found string, err error) {
	err = s.scan(ctx, "kind = ? AND ref = ?", []any{core.KindOrder, ref}, func(id string, _ core.Account) {
		if _, own, _ := core.SplitID(id); own == ref {
			found = id
		}
	})
	if found != "" { // Another database may be down, but cannot have the same order.
		return found, nil
	}
	return "", err
}

// find returns the account of a payment or order id. The id does not name the merchant, so the search may involve every region.
func (s *Service) find(ctx context.Context, prefix, publicID string) (string, error) {
	ref, ok := strings.CutPrefix(publicID, prefix)
	if s.hasChannels() && refPattern.MatchString(publicID) {
		return "", payment.NewProblem("not_found", "id", "this is the id of a channel payment; use /payments/"+publicID)
	}
	if !ok || !refPattern.MatchString(ref) {
		return "", core.NotFoundProblem(publicID)
	}
	id, err := s.findLocally(ctx, ref)
	if id != "" || err != nil {
		return id, err
	}
	values, err := s.coordinator.Read(ctx, &client.ReadRequest{Participant: s.name, Accounts: []string{ref}, EveryRegion: true})
	if err != nil {
		return "", coordinatorProblem("", err)
	}
	var search core.Snapshot
	for _, value := range values {
		if value.GetFailedRegion() != "" {
			search.FailedRegion = value.GetFailedRegion()
		}
		if value.GetError() != "" {
			search.Stale = core.Unavailable(value, "may have "+publicID)
		} else if err := json.Unmarshal(value.GetValue(), &id); err != nil || id != "" {
			return id, err
		}
	}
	return "", search.Missing(core.NotFoundProblem(publicID))
}
