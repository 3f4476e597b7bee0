package shop

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/money"
)

// This file serves the routes that open and change buyers, merchants and articles.

const maxIDBytes = 64

// target is the account that a request names.
type target struct {
	Kind string `json:"kind"`
	ID   string `json:"id"`
}

func (t target) account() string { return accountID(t.Kind, "", t.ID) }

func (t target) check(kinds ...string) error {
	switch {
	case !slices.Contains(kinds, t.Kind):
		return invalid("kind", "it must be one of: %s", strings.Join(kinds, ", "))
	case t.Kind == kindBuyer && strings.Contains(t.ID, ":"):
		return invalid("id", "a buyer's id must not contain a colon")
	}
	return checkID("id", t.ID)
}

func checkID(field, value string) error {
	if barrier.CheckID(field, value, maxIDBytes) != nil {
		return invalid(field, "it must be 1 to %d bytes of UTF-8, without control characters or surrounding spaces", maxIDBytes)
	}
	return nil
}

func checkAmount(field string, amount, least int64) error {
	if amount < least || amount > money.MinorMax {
		return invalid(field, "it must be between %d and %d", least, int64(money.MinorMax))
	}
	return nil
}

type openRequest struct {
	target
	opening
}

func (s *Service) open(ctx context.Context, in openRequest) (any, error) {
	if err := errors.Join(in.check(kindBuyer, kindMerchant, kindArticle), checkAmount("balance", in.Balance, 0)); err != nil {
		return nil, err
	}
	in.Currency = cmp.Or(in.Currency, money.DefaultCurrency)
	switch {
	case money.CheckCurrency(in.Currency) != nil:
		return nil, invalid("currency", money.CurrencyWanted)
	case in.Kind == kindMerchant && in.Balance != 0:
		return nil, invalid("balance", "a merchant starts with no balance")
	case in.Kind == kindArticle:
		in.Currency = ""
	}
	return serve[any](ctx, s, "", Open(in.Kind, in.ID, in.Currency, in.Balance))
}

type depositRequest struct {
	target
	DepositNo string `json:"deposit_no"`
	Amount    int64  `json:"amount"`
}

func (s *Service) deposit(ctx context.Context, in depositRequest) (any, error) {
	if err := errors.Join(in.check(kindBuyer, kindArticle), checkID("deposit_no", in.DepositNo), checkAmount("amount", in.Amount, 1)); err != nil {
		return nil, err
	}
	return serve[any](ctx, s, "", Deposit(in.Kind, in.ID, in.DepositNo, in.Amount))
}

type statusRequest struct {
	target
	Status string `json:"status"`
}

func (s *Service) setStatus(ctx context.Context, in statusRequest) (any, error) {
	if err := in.check(kindBuyer); err != nil {
		return nil, err
	}
	if !slices.Contains([]string{statusOpen, statusFrozen, statusClosed}, in.Status) {
		return nil, invalid("status", "it must be open, frozen or closed")
	}
	return serve[any](ctx, s, "", SetStatus{Buyer: in.ID, Status: in.Status})
}
