package payments

import (
	"cmp"
	"context"
	"net/http"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/problem"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/settings"
)

// This file applies each merchant's rate limit in this process.

// The kinds of traffic. Each has its own allowance, so that a merchant's polling cannot stop the checkout.
const (
	signedRequests  = "signed requests"
	balancePayments = "balance payments"
)

type allowance struct{ merchant, traffic string }

// rateLimits has token buckets only for merchants with a limit. It is safe for concurrent use.
type rateLimits struct {
	mu      sync.Mutex
	buckets map[allowance]*rate.Limiter
}

// take returns the problem 429 if the allowance is used up. A limit is at least one a second, so Retry-After is always 1. m may be nil.
func (l *rateLimits) take(of allowance, m *settings.Merchant, now time.Time) error {
	if m == nil || m.RateLimit == nil {
		return nil
	}
	perSecond, burst := rate.Limit(m.RateLimit.PerSecond), cmp.Or(m.RateLimit.Burst, m.RateLimit.PerSecond)
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.buckets == nil {
		l.buckets = map[allowance]*rate.Limiter{}
	}
	if old := l.buckets[of]; old == nil || old.Limit() != perSecond || old.Burst() != burst {
		l.buckets[of] = rate.NewLimiter(perSecond, burst)
	}
	if l.buckets[of].AllowN(now, 1) {
		return nil
	}
	return problem.New(http.StatusTooManyRequests, "rate_limited", "This request was not started; repeat it after Retry-After", "",
		"the merchant's rate_limit allows %d %s a second", m.RateLimit.PerSecond, of.traffic)
}

// limitBalancePayment implements balance.Options.Limit.
func (s *Service) limitBalancePayment(ctx context.Context, merchant string) error {
	if s.joining.Load() == nil { // No merchant can have a limit yet.
		return nil
	}
	id := settings.MerchantID(merchant)
	m, err := s.Settings.LocalMerchant(ctx, id)
	if err != nil { // A repeat needs no settings, and the risk check stops a new payment.
		s.Log.Debug("a merchant's rate limit could not be read", "merchant", id, "err", err)
	}
	return s.limits.take(allowance{id, balancePayments}, m, s.store.Now())
}
