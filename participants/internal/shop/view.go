package shop

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/payment"
	"github.com/lockstep-tx/lockstep/participants/replicated"
	"github.com/lockstep-tx/lockstep/region/batching"
)

// snapshot is an account as its home reported it. It guides a request; the try checks every rule again under a lock.
type snapshot struct {
	account
	region string
	// stale says why the home could not be read. The account is then this region's replica.
	stale error
	// failedRegion may have unreplicated changes to the account.
	failedRegion string
	blocked      bool
	// format is the data format that the deployment has chosen, or 0 if it has not chosen one.
	format int
	// epoch is that of the account's slot.
	epoch int64
}

// view has the accounts that one request has read, by id.
type view map[string]snapshot

// load reads accounts in their homes. For a home that cannot be read, it takes this region's replica.
func (s *Service) load(ctx context.Context, ids ...string) (view, error) {
	if len(ids) == 0 {
		return nil, nil
	}
	values, readErr := s.coordinator.Read(ctx, &client.ReadRequest{Participant: s.name, Accounts: ids})
	var stale []string
	loaded := view{}
	for _, id := range ids {
		var snap snapshot
		var err error
		if i := slices.IndexFunc(values, func(value *client.AccountValue) bool { return value.GetAccount() == id }); i < 0 {
			snap.stale = coordinatorProblem("", readErr)
		} else if snap, err = snapshotOf(values[i]); err != nil {
			return nil, fmt.Errorf("decode account %q: %w", id, err)
		}
		if snap.stale != nil {
			stale = append(stale, id)
		}
		loaded[id] = snap
	}
	replicas, err := s.readReplicas(ctx, stale)
	if err != nil {
		return nil, errors.Join(loaded[stale[0]].stale, err)
	}
	for _, id := range stale {
		snap := loaded[id]
		snap.account = replicas[id].State
		loaded[id] = snap
	}
	return loaded, nil
}

// readReplicas is readLocally in a query that concurrent requests share. During a handover or failover, hundreds of them poll
// their accounts, and would take every connection from the batches that they wait for.
func (s *Service) readReplicas(ctx context.Context, ids []string) (map[string]replicated.Reading[account], error) {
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
	s.replicaReads = &batching.Merger[replicated.Reading[account]]{Fetch: s.readLocally, Timeout: grace}
}

func snapshotOf(value *client.AccountValue) (snap snapshot, err error) {
	snap.region, snap.failedRegion, snap.blocked = value.GetRegion(), value.GetFailedRegion(), value.GetBlocked()
	snap.format, snap.epoch = int(value.GetFormat()), value.GetEpoch()
	switch {
	case value.GetError() != "":
		kind, _, owner := splitID(value.GetAccount())
		if kind == kindOrder || kind == kindKey {
			kind = kindMerchant
		}
		snap.stale = unavailable(value, fmt.Sprintf("is the home of %s %q", kind, owner))
	case len(value.GetValue()) == 0: // The region has not adopted the account yet.
		snap.stale = errBusy
	default:
		err = json.Unmarshal(value.GetValue(), &snap.account)
	}
	return snap, err
}

func unavailable(value *client.AccountValue, role string) error {
	return payment.NewProblem("region_unavailable", "",
		fmt.Sprintf("region %s %s and could not be read: %s", value.GetRegion(), role, withoutAddresses(value.GetError())))
}

// missing returns the answer if something is not in the snapshot: absent, unless the snapshot may be incomplete.
func (snap snapshot) missing(absent error) error {
	switch {
	case snap.stale != nil:
		return snap.stale
	case snap.failedRegion != "":
		return inDoubt("it is not known here, but region %s may have committed it and has not recovered from its failover", snap.failedRegion)
	}
	return absent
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
func (s *Service) readLocally(ctx context.Context, ids []string) (map[string]replicated.Reading[account], error) {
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
		binding := found[order].State.stampBinding()
		if key, wanted := found[binding.Account]; wanted {
			key.State = key.State.withBinding(binding)
			found[binding.Account] = key
		}
	}
	return found, nil
}

func (s *Service) findLocally(ctx context.Context, ref string) (found string, err error) {
	err = s.scan(ctx, "kind = ? AND ref = ?", []any{kindOrder, ref}, func(id string, _ account) {
		if _, own, _ := splitID(id); own == ref {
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
	if s.mode == Joined && refPattern.MatchString(publicID) {
		return "", payment.NewProblem("not_found", "id", "this is the id of a channel payment; use /payments/"+publicID)
	}
	if !ok || !refPattern.MatchString(ref) {
		return "", notFound(publicID)
	}
	id, err := s.findLocally(ctx, ref)
	if id != "" || err != nil {
		return id, err
	}
	values, err := s.coordinator.Read(ctx, &client.ReadRequest{Participant: s.name, Accounts: []string{ref}, EveryRegion: true})
	if err != nil {
		return "", coordinatorProblem("", err)
	}
	var search snapshot
	for _, value := range values {
		if value.GetFailedRegion() != "" {
			search.failedRegion = value.GetFailedRegion()
		}
		if value.GetError() != "" {
			search.stale = unavailable(value, "may have "+publicID)
		} else if err := json.Unmarshal(value.GetValue(), &id); err != nil || id != "" {
			return id, err
		}
	}
	return "", search.missing(notFound(publicID))
}

func notFound(publicID string) error {
	return payment.NewProblem("not_found", "id", fmt.Sprintf("%.100q does not exist", publicID))
}
