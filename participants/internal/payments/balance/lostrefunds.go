package balance

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/internal/firstn"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/core"
	"github.com/lockstep-tx/lockstep/participants/replicated"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file finds the refunds that a buyer has received and no order has logged. The order's region lost them with its disks.
// Such a refund stops others, so its entry is not compacted until the order has logged it.

// answerUnlogged answers the questions among the keys of a read, and returns the other keys.
func (s *Service) answerUnlogged(ctx context.Context, keys []string, answers map[string]any) (others []string, _ error) {
	for _, key := range keys {
		merchantTag, buyer, ok := core.ParseUnlogged(key)
		if !ok {
			others = append(others, key)
			continue
		}
		gids, err := s.unloggedLocally(ctx, merchantTag, buyer)
		if err != nil {
			return nil, err
		}
		answers[key] = core.UnloggedRefunds{Gids: gids}
	}
	return others, nil
}

// unloggedLocally returns the refunds that this region has posted to a buyer, but not to their orders. A merchantTag limits them to one slot.
func (s *Service) unloggedLocally(ctx context.Context, merchantTag, buyer string) (gids []string, _ error) {
	buyers, err := s.databaseOf(buyer)
	if err != nil {
		return nil, err
	}
	received, err := buyers.accounts.Postings(ctx, buyer, core.BranchBuyerRefund, core.BranchBuyerRevoke)
	if err != nil {
		return nil, err
	}
	var questions []string
	for _, k := range received {
		if strings.HasPrefix(k.Gid, merchantTag) {
			gids, questions = append(gids, k.Gid), append(questions, core.LoggedQuestion(k.Gid))
		}
	}
	logged := map[string]any{}
	_, err = s.answerPosted(ctx, questions, logged)
	return slices.DeleteFunc(gids, func(gid string) bool { return logged[core.LoggedQuestion(gid)] == true }), err
}

// retainUnlogged is replicated.Table.Retain.
func (s *Service) retainUnlogged(ctx context.Context, old []replicated.Posting) (kept []replicated.Posting, _ error) {
	refunds := slices.DeleteFunc(slices.Clone(old), func(p replicated.Posting) bool { return !isReceivedRefund(p) })
	var questions []string
	for _, p := range refunds {
		questions = append(questions, core.LoggedQuestion(p.Gid))
	}
	logged := map[string]any{}
	if _, err := cmp.Or(s.front, s).answerPosted(ctx, questions, logged); err != nil {
		return nil, err
	}
	return slices.DeleteFunc(refunds, func(p replicated.Posting) bool { return logged[core.LoggedQuestion(p.Gid)] == true }), nil
}

func isReceivedRefund(p replicated.Posting) bool {
	return p.Name == core.BranchBuyerRefund || p.Name == core.BranchBuyerRevoke
}

// describeUnlogged names a lost refund and the orders that it may belong to. It reads every order.
func (s *Service) describeUnlogged(ctx context.Context, credit replicated.Posting) (string, error) {
	const ordersMax = 3
	_, _, buyer := core.SplitID(credit.Account)
	orders := firstn.New[string](ordersMax)
	database, err := s.databaseOf(credit.Gid)
	if err != nil {
		return "", err
	}
	err = database.scan(ctx, "kind = ?", []any{core.KindOrder}, func(id string, order core.Account) {
		if charge := order.Charge(); charge.Pay != nil && charge.Pay.Buyer == buyer && slot.Of(id) == slot.Of(credit.Gid) && charge.Pay.Amount >= credit.Amount {
			orders.Add(id, fmt.Sprintf("order %s of merchant %s", charge.Pay.OrderNo, charge.Pay.Merchant))
		}
	})
	var names []string
	for _, name := range orders.All() {
		names = append(names, name)
	}
	if n := orders.Omitted(); n > 0 {
		names = append(names, fmt.Sprintf("one of %d more", n))
	}
	return fmt.Sprintf("buyer %s has received a refund of %s, which %s has lost", buyer, amountText(credit.Amount, credit.Currency), cmp.Or(strings.Join(names, " or "), "its order")), err
}

// unlogged describes the first lost refunds that this region has posted. It reads every buyer.
func (s *Service) unlogged(ctx context.Context) (faults []string, _ error) {
	var refunded []string
	if err := s.scan(ctx, "kind = ?", []any{core.KindBuyer}, func(id string, buyer core.Account) {
		if buyer.Received > 0 {
			refunded = append(refunded, id)
		}
	}); err != nil {
		return nil, err
	}
	for _, buyer := range refunded {
		gids, err := s.unloggedLocally(ctx, "", buyer)
		if err != nil {
			return nil, err
		}
		for _, gid := range gids[:min(len(gids), maxFaultyAccounts-len(faults))] {
			description, err := s.describeLost(ctx, gid)
			if err != nil {
				return nil, err
			}
			faults = append(faults, description+" in transaction "+gid+". Wait if that transaction is still open or replication is behind. "+
				"Otherwise repeat that refund's original request, or run lockstep region divergence post --gid for it if that has aborted")
		}
	}
	return faults, nil
}
