package balance

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/core"
	"github.com/lockstep-tx/lockstep/participants/money"
	"github.com/lockstep-tx/lockstep/participants/payment"
)

// This file serves the routes that open and change buyers, merchants and articles.

const maxIDBytes = 64

// target is the account that a request names.
type target struct {
	Kind string `json:"kind"`
	ID   string `json:"id"`
}

func (t target) account() string { return core.AccountID(t.Kind, "", t.ID) }

func (t target) check(kinds ...string) error {
	switch {
	case !slices.Contains(kinds, t.Kind):
		return core.InvalidProblem("kind", "it must be one of: %s", strings.Join(kinds, ", "))
	case t.Kind == core.KindBuyer && strings.Contains(t.ID, ":"):
		return core.InvalidProblem("id", "a buyer's id must not contain a colon")
	}
	return checkID("id", t.ID)
}

func checkID(field, value string) error {
	if barrier.CheckID(field, value, maxIDBytes) != nil {
		return core.InvalidProblem(field, "it must be 1 to %d bytes of UTF-8, without control characters or surrounding spaces", maxIDBytes)
	}
	return nil
}

func checkAmount(field string, amount, least int64) error {
	if amount < least || amount > money.MinorMax {
		return core.InvalidProblem(field, "it must be between %d and %d", least, int64(money.MinorMax))
	}
	return nil
}

const maxReasonBytes = 200

// serveAuthored records the request's sender with the money that it moves.
func (s *Service) serveAuthored(ctx context.Context, reason string, intent core.Intent) error {
	reason = strings.TrimSpace(reason)
	if err := checkReason(reason); err != nil {
		return err
	}
	_, err := serve[any](ctx, s, "", core.Authored(intent, s.senderOf(ctx), reason))
	return err
}

func checkReason(reason string) error {
	if reason != "" && barrier.CheckID("reason", reason, maxReasonBytes) != nil {
		return core.InvalidProblem("reason", "it must have at most %d bytes of UTF-8, without control characters", maxReasonBytes)
	}
	return nil
}

type openRequest struct {
	target
	core.Opening
	Reason string `json:"reason"`
}

func (s *Service) open(ctx context.Context, in openRequest) (any, error) {
	if err := errors.Join(in.check(core.KindBuyer, core.KindMerchant, core.KindArticle), checkAmount("balance", in.Balance, 0)); err != nil {
		return nil, err
	}
	in.Currency = cmp.Or(in.Currency, money.DefaultCurrency)
	switch {
	case money.CheckCurrency(in.Currency) != nil:
		return nil, core.InvalidProblem("currency", money.CurrencyWanted)
	case in.Kind == core.KindMerchant && in.Balance != 0:
		return nil, core.InvalidProblem("balance", "a merchant starts with no balance")
	case in.Kind == core.KindArticle:
		in.Currency = ""
	case in.Kind == core.KindMerchant:
		if err := s.checkName(ctx, in.ID); err != nil {
			return nil, err
		}
	}
	return nil, s.serveAuthored(ctx, in.Reason, core.Open(in.Kind, in.ID, in.Currency, in.Balance))
}

type depositRequest struct {
	target
	DepositNo string `json:"deposit_no"`
	Amount    int64  `json:"amount"`
	Reason    string `json:"reason"`
}

func (s *Service) deposit(ctx context.Context, in depositRequest) (any, error) {
	if err := errors.Join(in.check(core.KindBuyer, core.KindArticle), checkID("deposit_no", in.DepositNo), checkAmount("amount", in.Amount, 1)); err != nil {
		return nil, err
	}
	return nil, s.serveAuthored(ctx, in.Reason, core.Deposit(in.Kind, in.ID, in.DepositNo, in.Amount))
}

type withdrawalRequest struct {
	target
	WithdrawalNo string `json:"withdrawal_no"`
	Amount       int64  `json:"amount"`
	Correction   bool   `json:"correction"`
	Reason       string `json:"reason"`
}

func (s *Service) withdraw(ctx context.Context, in withdrawalRequest) (any, error) {
	if err := errors.Join(in.check(core.KindBuyer, core.KindArticle), checkID("withdrawal_no", in.WithdrawalNo), checkAmount("amount", in.Amount, 1)); err != nil {
		return nil, err
	}
	return nil, s.serveAuthored(ctx, in.Reason, core.Withdrawal{Account: in.account(), Number: in.WithdrawalNo, Amount: in.Amount, Correction: in.Correction})
}

type transferRequest struct {
	From       string        `json:"from"`
	To         string        `json:"to"`
	TransferNo string        `json:"transfer_no"`
	Amount     int64         `json:"amount"`
	Currency   string        `json:"currency"`
	Reason     string        `json:"reason,omitempty"`
	Risk       *payment.Risk `json:"risk,omitempty"`
}

func (s *Service) transfer(ctx context.Context, in transferRequest) (any, error) {
	in.Currency = cmp.Or(in.Currency, money.DefaultCurrency)
	err := errors.Join(checkID("from", in.From), checkID("to", in.To), checkID("transfer_no", in.TransferNo), checkAmount("amount", in.Amount, 1))
	if err == nil && in.Risk != nil {
		err = in.Risk.Normalize()
	}
	switch {
	case err != nil:
		return nil, err
	case in.From == in.To:
		return nil, core.InvalidProblem("to", "it must be another buyer")
	case money.CheckCurrency(in.Currency) != nil:
		return nil, core.InvalidProblem("currency", money.CurrencyWanted)
	}
	if err := checkReason(strings.TrimSpace(in.Reason)); err != nil {
		return nil, err
	}
	if err := s.bindKey(ctx, in); err != nil {
		return nil, err
	}
	err = s.serveAuthored(ctx, in.Reason, core.Withdrawal{
		Account: target{core.KindBuyer, in.From}.account(), To: in.To, Number: in.TransferNo, Amount: in.Amount, Currency: in.Currency, Risk: in.Risk,
	})
	if refusal, ok := errors.AsType[*payment.Problem](err); ok && refusal.Field == "buyer" {
		refusal.Field = "" // It may be either buyer.
	}
	return in, err
}

// bindKey refuses an Idempotency-Key that the sender has used for another transfer.
func (s *Service) bindKey(ctx context.Context, in transferRequest) error {
	r, isRequest := ctx.Value(requestKey{}).(*http.Request)
	if !isRequest || r.Header.Get("Idempotency-Key") == "" || s.options.BindTransferKey == nil {
		return nil
	}
	return s.options.BindTransferKey(ctx, in.From, r.Header.Get("Idempotency-Key"), in.TransferNo)
}
