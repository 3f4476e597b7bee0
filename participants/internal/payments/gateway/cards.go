package gateway

import (
	"context"
	"errors"
	"fmt"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/problem"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/risk"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
)

// This file keeps card tokens out of stored data. A token has few digits, so an unkeyed hash would reveal it too.

// card is a request's token, which is empty for other methods, and how it is stored.
type card struct {
	token string
	// sealed is nil if the token is stored in clear text.
	sealed []byte
	// history names the account with the card's recent payments.
	history string
}

// purposeOfCard binds an encrypted token to its payment. Two payments by one card therefore store different bytes.
func purposeOfCard(payment string) string { return "card token of " + payment }

// protectCard encrypts a token if there is a keyset, and no older release can get the payment.
func (s *Service) protectCard(ctx context.Context, merchant, payment, token string) (card, error) {
	inClear := card{token: token, history: historyAccount(merchant, "card", token)}
	if s.Keyset == nil || token == "" {
		return inClear, nil
	}
	switch upgraded, err := s.Balances.IsAudited(ctx); {
	case err != nil:
		return card{}, err
	case !upgraded:
		s.clearCardsWarning.Do(func() {
			s.Log.Warn("card tokens are stored in clear text despite --keyset, until you run lockstep participant set --upgrade-format")
		})
		return inClear, nil
	}
	sealed, sealErr := s.Keyset.Encrypt(purposeOfCard(payment), []byte(token))
	pseudonym, err := s.Keyset.Pseudonym("card history at "+merchant, []byte(token))
	if err := errors.Join(sealErr, err); err != nil {
		return card{}, fmt.Errorf("the card token of payment %s: %w", payment, err)
	}
	return card{token, sealed, historyAccount(merchant, "card", string(pseudonym))}, nil
}

// storeIn must precede anything that stores or hashes a new payment's request.
func (c card) storeIn(p *Payment) {
	if c.sealed != nil {
		p.SealedCard = c.sealed
		p.Request.CardToken = ""
	}
}

// cardToken returns a payment's token in clear text.
func (s *Service) cardToken(p *Payment) (string, error) {
	if p.SealedCard == nil {
		return p.Request.CardToken, nil
	}
	token, err := s.Keyset.Decrypt(purposeOfCard(p.ID), p.SealedCard)
	if err == nil && !cardTokenPattern.Match(token) {
		err = errors.New("it is damaged")
	}
	if err != nil {
		return "", fmt.Errorf("decrypt the card token of payment %s: %w", p.ID, err)
	}
	return string(token), nil
}

// checkRepeat returns nil if a request is the one that created a payment.
func (s *Service) checkRepeat(p *Payment, in paymentRequest) (err error) {
	first := p.Request
	if first.CardToken, err = s.cardToken(p); err != nil || first == in {
		return err
	}
	return problem.Conflict("duplicate_order", "order_no", "the order number belongs to payment %s, which was requested with another body", p.ID)
}

// historyInClear returns the payments that a card has made without encryption, so that turning that on resets no limit.
// It reads the local replica, because the account's name must not reach a coordinator.
func (s *Service) historyInClear(ctx context.Context, rules *risk.Set, merchant string, c card) (risk.History, error) {
	if c.sealed == nil || !rules.ReadsCardHistory() {
		return nil, nil
	}
	stored, _, err := s.Store.Local(ctx, historyAccount(merchant, "card", c.token))
	if err != nil {
		return nil, fmt.Errorf("read a card's earlier payments: %w", err)
	}
	return store.Decode[risk.History](stored)
}
