package shop

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/internal/firstn"
	"github.com/lockstep-tx/lockstep/participants/internal/slottag"
	"github.com/lockstep-tx/lockstep/participants/payment"
	"github.com/lockstep-tx/lockstep/participants/replicated"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file finds the refunds that a buyer has received and no order has logged. The order's region lost them with its disks.
//
// Only the log limits an order's refunds, so another refund would return the same money again. The buyer's entry does not name
// the order, but its gid names the merchant's slot. All new refunds from that slot to the buyer therefore wait.
// That entry is not compacted until the order has logged the refund.

// unloggedPrefix starts a key of /lockstep/read. The hash tags of the buyer's and the merchant's slots follow, and then the buyer's account.
const unloggedPrefix = "unlogged "

// unloggedRefunds is the answer. An older release takes the key for an unused account, whose state has no gids.
type unloggedRefunds struct {
	Gids []string `json:"gids,omitempty"`
}

func tagOf(id string) string { return "{" + slottag.Of(slot.Of(id)) + "}" }

// answerUnlogged answers the questions among the keys of a read, and returns the other keys.
func (s *Service) answerUnlogged(ctx context.Context, keys []string, answers map[string]any) (others []string, _ error) {
	for _, key := range keys {
		words := strings.SplitN(key, " ", 4)
		if !strings.HasPrefix(key, unloggedPrefix) || len(words) < 4 {
			others = append(others, key)
			continue
		}
		gids, err := s.unloggedLocally(ctx, words[2], words[3])
		if err != nil {
			return nil, err
		}
		answers[key] = unloggedRefunds{gids}
	}
	return others, nil
}

// unloggedLocally returns the refunds that this region has posted to a buyer, but not to their orders. A merchantTag limits them to one slot.
func (s *Service) unloggedLocally(ctx context.Context, merchantTag, buyer string) (gids []string, _ error) {
	buyers, err := s.databaseOf(buyer)
	if err != nil {
		return nil, err
	}
	received, err := buyers.accounts.Postings(ctx, buyer, branchBuyerRefund, branchBuyerRevoke)
	if err != nil {
		return nil, err
	}
	var questions []string
	for _, k := range received {
		if strings.HasPrefix(k.Gid, merchantTag) {
			gids, questions = append(gids, k.Gid), append(questions, loggedQuestion(k.Gid))
		}
	}
	logged := map[string]any{}
	_, err = s.answerPosted(ctx, questions, logged)
	return slices.DeleteFunc(gids, func(gid string) bool { return logged[loggedQuestion(gid)] == true }), err
}

// requireRefundsLogged fails if the buyer has a lost refund that may belong to op's order. A repeat of one passes, and completes it.
func (r *request) requireRefundsLogged(ctx context.Context, op operation) error {
	buyer := accountID(kindBuyer, "", op.Refund.Buyer)
	if r.view[buyer].Received == 0 {
		return nil
	}
	var unlogged unloggedRefunds
	if err := r.ask(ctx, unloggedPrefix+tagOf(buyer)+" "+tagOf(op.Account)+" "+buyer, "is the buyer's home", &unlogged); err != nil {
		return err
	}
	attemptsOfOp := strings.TrimSuffix(op.gid(r.name, 0), "0")
	if slices.ContainsFunc(unlogged.Gids, func(gid string) bool { return strings.HasPrefix(gid, attemptsOfOp) }) {
		order := r.view[op.Account]
		if order.reversal() != nil {
			r.lostRefund = digest(op)
		}
		if err := order.beforeReversal().conflict(op); err != nil && order.outcome(op).state == "" { // A refusal would be wrong: the buyer has the money.
			reason, _ := abortReason(err.Error())
			return inDoubt("%s has received this refund, but its order has lost it in a failover and cannot log it now (%s)", buyer, string(reason))
		}
		return nil
	}
	for _, gid := range unlogged.Gids {
		// The buyer's region may only lag. In this order, an ordinary refund is either still open, or logged in the order's home.
		state, err := r.coordinator.Get(ctx, gid)
		if err != nil && status.Code(err) != codes.NotFound {
			return coordinatorProblem("", err)
		}
		if err == nil && !state.Ended() && state.GetLabels()[rebuiltLabel] == "" {
			continue
		}
		var logged bool
		if err := r.ask(ctx, event{operation: op, Gid: gid}.postedQuestion(), "is the merchant's home", &logged); err != nil {
			return err
		}
		if !logged {
			return inDoubt("%s has received refund %s, which its order has lost in a failover; repeat that refund's original request first", buyer, gid)
		}
	}
	return nil
}

// beforeReversal returns the order as a lost refund found it. The refunds still cannot exceed the payment.
func (a account) beforeReversal() account {
	a.Events = a.Events.where(func(e event) bool { return e.Reverse == nil })
	return a
}

// requireCurrentAmount follows requireRefundsLogged. A lost refund may have been logged since a reversal chose its refund's amount,
// and the order would then refuse that refund permanently. No other can be logged after that check.
func (r *request) requireCurrentAmount(ctx context.Context, op operation) error {
	if due := r.view[op.Account].reversalRefund(); due.Refund == nil || digest(due) != digest(op) || r.view[accountID(kindBuyer, "", op.Refund.Buyer)].Received == 0 {
		return nil
	}
	order, err := r.reread(ctx, op.Account)
	if err == nil && order.outcome(op).state == "" && digest(order.reversalRefund()) != digest(op) {
		return errBusy
	}
	return err
}

// retainUnlogged is replicated.Table.Retain.
func (s *Service) retainUnlogged(ctx context.Context, old []replicated.Posting) (kept []replicated.Posting, _ error) {
	refunds := slices.DeleteFunc(slices.Clone(old), func(p replicated.Posting) bool { return !isReceivedRefund(p) })
	var questions []string
	for _, p := range refunds {
		questions = append(questions, loggedQuestion(p.Gid))
	}
	logged := map[string]any{}
	if _, err := cmp.Or(s.front, s).answerPosted(ctx, questions, logged); err != nil {
		return nil, err
	}
	return slices.DeleteFunc(refunds, func(p replicated.Posting) bool { return logged[loggedQuestion(p.Gid)] == true }), nil
}

func isReceivedRefund(p replicated.Posting) bool {
	return p.Name == branchBuyerRefund || p.Name == branchBuyerRevoke
}

// loggedQuestion asks for the first branch. A gid is in the slot of the account that logs a refund.
func loggedQuestion(gid string) string { return postedPrefix + gid + " 1 " + gid }

// describeUnlogged names a lost refund and the orders that it may belong to. It reads every order.
func (s *Service) describeUnlogged(ctx context.Context, credit replicated.Posting) (string, error) {
	const ordersMax = 3
	_, _, buyer := splitID(credit.Account)
	orders := firstn.New[string](ordersMax)
	database, err := s.databaseOf(credit.Gid)
	if err != nil {
		return "", err
	}
	err = database.scan(ctx, "kind = ?", []any{kindOrder}, func(id string, order account) {
		if charge := order.charge(); charge.Pay != nil && charge.Pay.Buyer == buyer && slot.Of(id) == slot.Of(credit.Gid) && charge.Pay.Amount >= credit.Amount {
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
	return fmt.Sprintf("buyer %s has received a refund of %d, which %s has lost", buyer, credit.Amount, cmp.Or(strings.Join(names, " or "), "its order")), err
}

// unlogged describes the first lost refunds that this region has posted. It reads every buyer.
func (s *Service) unlogged(ctx context.Context) (faults []string, _ error) {
	var refunded []string
	if err := s.scan(ctx, "kind = ?", []any{kindBuyer}, func(id string, buyer account) {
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
			faults = append(faults, description+" in transaction "+gid+"; repeat that refund's original request")
		}
	}
	return faults, nil
}

// requireReversible delays a new reversal, because an older release would then refuse the repeat of a lost refund.
// It does not wait for the buyer's region: the reversal's refund does.
func (r *request) requireReversible(ctx context.Context, id string, in payment.ReversalRequest) error {
	order, err := r.read(ctx, id)
	charge := order.charge()
	if err != nil || charge.Pay == nil || order.reversal() != nil {
		return err
	}
	if buyer, err := r.read(ctx, charge.payer()); err != nil || buyer.stale != nil {
		return err
	}
	return r.requireRefundsLogged(ctx, refundOf(charge, payment.RefundRequest{RefundNo: in.ReversalNo, Amount: order.refundable(charge)}))
}

// ask decodes the answer of the region that owns a question's first hash tag. role describes that region.
func (r *request) ask(ctx context.Context, question, role string, answer any) error {
	values, err := r.coordinator.Read(ctx, &client.ReadRequest{Participant: r.name, Accounts: []string{question}})
	switch {
	case err != nil || len(values) != 1:
		return coordinatorProblem("", err)
	case values[0].GetError() != "":
		return unavailable(values[0], role)
	case len(values[0].GetValue()) == 0: // The region has not adopted the slot yet.
		return errBusy
	}
	if err := json.Unmarshal(values[0].GetValue(), answer); err != nil {
		return fmt.Errorf("decode the answer to %q: %w", question, err)
	}
	return nil
}
