package simulator

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/channel/internal/wire"
)

// The functions in this file require Simulator.mu.

type order struct {
	id, reference          string
	state                  channel.State
	amount, refunded       int64
	currency               string
	created, time, expires time.Time

	code                   string // why a card was refused
	description, notifyURL string
	appID, openID          string // at WeChat Pay
	scanned                bool
}

type refund struct {
	id, reference string
	order         *order
	state         channel.State // Refunded or Declined
	amount        int64
	time          time.Time
}

func (s *Simulator) bookingTime() time.Time { return s.now().UTC().Truncate(time.Second) }

func (s *Simulator) nextReference() string {
	s.serial++
	return fmt.Sprintf("%012d", s.serial)
}

// order returns nil for an unknown order. It closes an expired one.
func (a *account) order(id string) *order {
	o := a.orders[id]
	if o != nil && o.state == channel.AwaitingPayer && !o.expires.IsZero() && !a.now().Before(o.expires) {
		o.state = channel.Closed
	}
	return o
}

// create stores o, unless an order with its id exists, and returns the stored order.
func (a *account) create(o order) *order {
	if a.orders[o.id] == nil {
		o.reference, o.created = a.nextReference(), a.bookingTime()
		o.time = o.created
		a.orders[o.id] = &o
	}
	return a.order(o.id)
}

func (a *account) collect(o *order) { o.state, o.time = channel.Paid, a.bookingTime() }

// refund decides a refund once. It returns nil if the id was used for another order or amount.
func (a *account) refund(o *order, id string, amount int64) (r *refund, first bool) {
	if r := a.refunds[id]; r != nil {
		if r.order != o || r.amount != amount {
			return nil, false
		}
		return r, false
	}
	r = &refund{id: id, reference: a.nextReference(), order: o, state: channel.Declined, amount: amount, time: a.bookingTime()}
	if o.state == channel.Paid && amount > 0 && amount <= o.amount-o.refunded {
		r.state = channel.Refunded
		o.refunded += amount
	}
	a.refunds[id] = r
	return r, true
}

// booking is a statement line.
type booking struct {
	order               order
	refundID, reference string
	amount              int64
	time                string // in China
}

// bookings returns the payments and refunds of the day that starts at the given time.
func (a *account) bookings(day time.Time) []booking {
	var all []booking
	add := func(o *order, refundID, reference string, amount int64, at time.Time) {
		if !at.Before(day) && at.Before(day.AddDate(0, 0, 1)) {
			all = append(all, booking{*o, refundID, reference, amount, chinaTime(at)})
		}
	}
	for _, o := range a.orders {
		if o.state == channel.Paid {
			add(o, "", o.reference, o.amount, o.time)
		}
	}
	for _, r := range a.refunds {
		if r.state == channel.Refunded {
			add(r.order, r.id, r.reference, r.amount, r.time)
		}
	}
	slices.SortFunc(all, func(a, b booking) int {
		return cmp.Or(strings.Compare(a.time, b.time), strings.Compare(a.reference, b.reference))
	})
	return all
}

func chinaTime(t time.Time) string { return t.In(wire.China).Format(time.DateTime) }
