// Package refundlimit bounds the debt that a merchant's refunds may cause.
//
// A refund reaches the merchant's balance only when it ends. Each one is therefore reserved in the limit's document first, and a
// reservation counts until the refund has ended. The balance is read after that was checked, so no refund is in neither place.
// A settlement rewrites the document too, so a refund and a payout cannot both count on the same balance.
package refundlimit

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/jsonapi"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/problem"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/trail"
)

// Refund is a request. Amount is in Currency, in which its merchant is settled.
type Refund struct {
	Payment  string `json:"payment"`
	Number   string `json:"number"`
	Amount   int64  `json:"amount"`
	Currency string `json:"currency"`
}

type reservation struct {
	Refund
	At time.Time `json:"at"`
}

// limit is the stored document. It is not part of the merchant's settings, because older releases refuse unknown fields there.
type limit struct {
	MaxDebt  *int64        `json:"max_debt,omitempty"`
	Reserved []reservation `json:"reserved,omitempty"`
}

const (
	// maxReserved keeps the document within one transaction.
	maxReserved = 100
	// startsWithin is how long a reservation counts although its refund does not exist.
	startsWithin = 3 * store.RequestTimeout
)

// Guard is safe for concurrent use.
type Guard struct {
	Store *store.Store
	// Owed returns a merchant's balance by currency, including its unbooked payments and refunds.
	// It returns store.ErrConflict while a settlement may be changing that.
	Owed func(ctx context.Context, merchant string) (map[string]int64, error)
	// Find reads a refund at its home.
	Find func(context.Context, Refund) (exists, hasEnded bool, _ error)
}

func accountOf(merchant string) string { return store.ID(store.KindRefundLimit, "", merchant) }

// MaxDebt returns nil if the merchant has no limit. It reads this region's database, so other merchants need no remote read.
func (g *Guard) MaxDebt(ctx context.Context, merchant string) (*int64, error) {
	stored, _, readErr := g.Store.Local(ctx, accountOf(merchant))
	l, err := store.Decode[limit](stored)
	return l.MaxDebt, cmp.Or(readErr, err)
}

// Admit returns a problem if a new refund would exceed its merchant's limit. It may be repeated.
func (g *Guard) Admit(ctx context.Context, merchant string, r Refund) error {
	if maxDebt, err := g.MaxDebt(ctx, merchant); err != nil || maxDebt == nil {
		return err
	}
	_, err := store.Update(ctx, g.Store, accountOf(merchant), func(l *limit) error {
		if l.MaxDebt == nil {
			return nil
		}
		room, err := g.room(ctx, merchant, l, r)
		if err != nil {
			return err
		}
		if len(l.Reserved) >= maxReserved {
			return problem.Unavailable("the merchant has %d open refunds, and its refund limit allows no more", maxReserved)
		}
		if left := room[r.Currency] + *l.MaxDebt; r.Amount > left {
			if isMade, _, err := g.Find(ctx, r); err != nil || isMade { // A copy of this request has lowered the balance.
				return err
			}
			return problem.Refused("refund_limit", "amount", "the merchant's balance and refund limit cover %d more, in minor units of %s", max(0, left), r.Currency)
		}
		l.Reserved = append(l.Reserved, reservation{r, g.Store.Clock()})
		return nil
	})
	return err
}

// PayoutLimits returns the most that a settlement may pay, and the changes that it must commit. Both are nil without a limit.
func (g *Guard) PayoutLimits(ctx context.Context, merchant string) (most func(currency string) int64, _ []store.Change, _ error) {
	l, stored, err := store.Load[limit](ctx, g.Store, accountOf(merchant))
	if err != nil || l.MaxDebt == nil {
		return nil, nil, err
	}
	room, err := g.room(ctx, merchant, &l, Refund{})
	most = func(currency string) int64 { return room[currency] + *l.MaxDebt }
	return most, []store.Change{g.Store.Write(accountOf(merchant), stored, l)}, err
}

// room drops the reservations that have ended, and returns the merchant's balance less the others.
func (g *Guard) room(ctx context.Context, merchant string, l *limit, own Refund) (_ map[string]int64, err error) {
	if l.Reserved, err = g.stillOpen(ctx, l.Reserved, own); err != nil {
		return nil, err
	}
	room, err := g.Owed(ctx, merchant)
	if err != nil {
		return nil, fmt.Errorf("read the merchant's balance: %w", err)
	}
	for _, r := range l.Reserved {
		room[r.Currency] -= r.Amount
	}
	return room, nil
}

// stillOpen also leaves out an earlier reservation of the same request.
func (g *Guard) stillOpen(ctx context.Context, all []reservation, own Refund) (open []reservation, _ error) {
	for _, r := range all {
		if r.Refund == own {
			continue
		}
		exists, hasEnded, err := g.Find(ctx, r.Refund)
		if err != nil {
			return nil, fmt.Errorf("read refund %q of %s: %w", r.Number, r.Payment, err)
		}
		if mayStart := !exists && g.Store.Now().Sub(r.At) < startsWithin; mayStart || exists && !hasEnded {
			open = append(open, r)
		}
	}
	return open, nil
}

// Post serves POST /merchants/{id}/refund-limit.
func (g *Guard) Post(r *http.Request, merchant string) (any, error) {
	in, decodeErr := jsonapi.Decode[struct {
		MaxDebt *int64 `json:"max_debt"`
		Remove  bool   `json:"remove"`
		Reason  string `json:"reason"`
	}](r.Body)
	author, err := trail.AuthorOf(r, in.Reason, g.Store.Clock())
	switch err := cmp.Or(decodeErr, trail.RequireReason(in.Reason), err); {
	case err != nil:
		return nil, err
	case in.Remove == (in.MaxDebt != nil):
		return nil, problem.Invalid("max_debt", "give either max_debt or remove")
	case !in.Remove && (*in.MaxDebt < 0 || *in.MaxDebt > accounting.MaxAmount):
		return nil, problem.Invalid("max_debt", "it must be 0 to %d minor units", int64(accounting.MaxAmount))
	}
	l, err := trail.Update(r.Context(), g.Store, accountOf(merchant), func(l *limit) *accounting.Action {
		before := l.MaxDebt
		if string(store.Encode(before)) == string(store.Encode(in.MaxDebt)) {
			return nil
		}
		l.MaxDebt = in.MaxDebt
		if in.Remove {
			l.Reserved = nil
		}
		return &accounting.Action{Type: "refund_limit.changed", Author: author, Merchant: merchant, Old: accounting.Values{"max_debt": before}, New: accounting.Values{"max_debt": in.MaxDebt}}
	})
	return limit{MaxDebt: l.MaxDebt}, err
}
