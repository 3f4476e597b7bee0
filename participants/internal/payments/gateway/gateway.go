// Package gateway takes merchants' payments through external channels (docs/channels.md).
//
// Each payment is one document, and each step is committed before the channel call that it permits. Any process in any region can
// therefore continue a payment. Clocks only schedule work; they decide no outcome. transitions.go has the state machine.
package gateway

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/core"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/messages"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/refundlimit"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/risk"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/routing"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/settings"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/tasks"
	"github.com/lockstep-tx/lockstep/region/encryption"
)

// Service is safe for concurrent use.
type Service struct {
	// LimitRefund returns a problem if a merchant may not make a new refund. It may be nil.
	LimitRefund func(ctx context.Context, merchant string, r refundlimit.Refund) error
	Store       *store.Store
	Settings    *settings.Source
	Channels    map[string]channel.Channel
	Balances    Balances
	Risk        risk.Checker
	Notifier    *messages.Sender
	Tasks       *tasks.Pool
	Log         *slog.Logger
	// Keyset encrypts card tokens. It may be nil.
	Keyset *encryption.Keyring

	router            routing.Router
	startErrors       startErrors
	clearCardsWarning sync.Once
	commitTime        atomic.Int64 // the duration of a payment's latest commit
}

// Balances is what a channel payment shares with balance payments: its order, its payer's history, and a top-up's buyer.
type Balances interface {
	// CanClaim returns nil if a new payment must claim its order. Otherwise it returns the problem that a top-up gets.
	CanClaim() error
	// StakeBranches returns the branches that change a payment's stake. They have no ids yet.
	StakeBranches(before, after core.Stake) ([]client.Branch, error)
	// CheckTopUp returns a problem unless a buyer can receive an amount now, and the value of Payment.ClaimsBuyer.
	CheckTopUp(ctx context.Context, buyer, currency string, amount int64) (claimsBuyer bool, _ error)
	// CheckReservation returns a problem unless a payment may name a reservation's id.
	CheckReservation(ctx context.Context, merchant, orderNo, id string) error
	// CheckUnreserved returns a problem if an order number has a reservation.
	CheckUnreserved(ctx context.Context, merchant, orderNo string) error
	// IsAudited reports whether the deployment has core.AuditedFormat. RequireAudited returns a problem unless it has.
	IsAudited(ctx context.Context) (bool, error)
	RequireAudited(ctx context.Context, feature string) error
	PayerHistory(merchant, payer string) risk.SharedHistory
}

// Continue does the background work that is due on a stored payment.
func (s *Service) Continue(ctx context.Context, a store.Account) error {
	p, err := decodePayment(a)
	if err != nil {
		return err
	}
	sent, err := s.Notifier.Deliver(ctx, p.Notices)
	if len(sent) > 0 {
		_, _, updateErr := s.updatePayment(ctx, p.ID, func(p *Payment) (accounting.Counters, error) { p.Notices.Merge(sent); return nil, nil })
		err = errors.Join(err, updateErr)
	}
	_, driveErr := s.Drive(ctx, p, true)
	return errors.Join(err, driveErr)
}

// StepTime is how long background work should leave a changed payment to its request. Under load a step takes longer than
// resumeAfter, and joining in would only make it conflict.
func (s *Service) StepTime() time.Duration {
	return min(4*time.Duration(s.commitTime.Load()), takeoverMargin)
}

// EditNotices changes only a payment's notices.
func (s *Service) EditNotices(ctx context.Context, account string, edit func(messages.Notices) error) error {
	_, err := store.Update(ctx, s.Store, account, func(p *Payment) error { return edit(p.Notices) })
	return err
}

// Query asks a payment's channel about its latest attempt, and records nothing.
func (s *Service) Query(ctx context.Context, c *settings.Settings, p *Payment) (channel.Result, error) {
	return s.call(ctx, c, p, channel.Channel.Query)
}

// GetChannels serves GET /channels.
func (s *Service) GetChannels(r *http.Request) (any, error) { return s.ChannelHealth(r.Context()) }

// ChannelHealth returns this process's record of each channel in the settings.
func (s *Service) ChannelHealth(ctx context.Context) (map[string]routing.Health, error) {
	c, err := s.Settings.Current(ctx)
	if err != nil {
		return nil, err
	}
	all := map[string]routing.Health{}
	for name := range c.Channels {
		all[name] = s.router.Health(c.Routing, name)
	}
	return all, nil
}
