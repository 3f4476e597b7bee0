package gateway

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/participants/internal/gateway/store"
	"github.com/lockstep-tx/lockstep/participants/internal/jsonapi"
)

// This file lists and resends the messages and notifications whose retries have ended.

const abandonedPage = 100

// abandoned is one document's undelivered events.
type abandoned struct {
	ID       string   `json:"id"`
	To       string   `json:"to"`
	Merchant string   `json:"merchant"`
	Events   []string `json:"events"`
	Error    string   `json:"error,omitempty"`
}

func flagIf(condition bool, flag int64) int64 {
	if condition {
		return flag
	}
	return 0
}

func (d *delivery) flag() int64    { return flagIf(d.State == deliveryAbandoned, flagAbandoned) }
func (p *payment) flag() int64     { return flagIf(len(p.Notices.abandoned()) > 0, flagAbandoned) }
func (st *settlement) flag() int64 { return flagIf(len(st.Notices.abandoned()) > 0, flagAbandoned) }

func (all notices) abandoned() notices {
	return slices.DeleteFunc(slices.Clone(all), func(n *notice) bool { return n.State != deliveryAbandoned })
}

func (all notices) resend(now time.Time) error {
	for _, n := range all.abandoned() {
		*n = notice{Event: n.Event, State: deliveryPending, Next: now}
	}
	return nil
}

// listAbandoned reads a page from this region's database. next is "" on the last one.
func (s *Service) listAbandoned(ctx context.Context, after string) (page []abandoned, next string, _ error) {
	page = []abandoned{}
	var stored []store.Account
	err := s.store.Scan(ctx, "due_ms = ? AND id > ? ORDER BY id LIMIT ?", []any{flagAbandoned, after, abandonedPage}, func(id string, a store.Account) error {
		page = append(page, abandoned{ID: id, To: toMerchant})
		stored = append(stored, a)
		return nil
	})
	for i := 0; err == nil && i < len(page); i++ {
		err = s.describe(ctx, &page[i], stored[i])
	}
	if len(page) == abandonedPage {
		next = page[len(page)-1].ID
	}
	return page, next, err
}

func (s *Service) describe(ctx context.Context, item *abandoned, stored store.Account) error {
	kind, _, tag := store.Split(item.ID)
	if kind != kindDelivery { // A payment or a settlement.
		document, err := decode[struct{ Notices, Notifications notices }](stored)
		for _, n := range append(document.Notices, document.Notifications...).abandoned() {
			item.Merchant = n.Event.Merchant
			item.Events = append(item.Events, n.Event.ID)
		}
		return err
	}
	d, err := decode[delivery](stored)
	if err != nil {
		return err
	}
	b, err := s.localBatch(ctx, batchAccount(tag, d.Batch))
	if err != nil {
		return err
	}
	item.To, item.Merchant, item.Error = d.To, b.Messages[0].Merchant, d.Error
	for _, position := range d.Left {
		item.Events = append(item.Events, b.Messages[position].ID)
	}
	return nil
}

func (s *Service) getAbandoned(r *http.Request) (any, error) {
	page, next, err := s.listAbandoned(r.Context(), r.URL.Query().Get("after"))
	return struct {
		Abandoned []abandoned `json:"abandoned"`
		Next      string      `json:"next,omitempty"`
	}{page, next}, err
}

// postResend restarts the retries of everything that matches all given fields. If it is interrupted, a repeat takes the rest.
func (s *Service) postResend(r *http.Request) (any, error) {
	in, err := jsonapi.Decode[struct{ ID, To, Merchant string }](r.Body)
	if err != nil {
		return nil, err
	}
	var events int
	for after, more := "", true; more; more = after != "" {
		var page []abandoned
		if page, after, err = s.listAbandoned(r.Context(), after); err != nil {
			return nil, err
		}
		var commits errgroup.Group
		commits.SetLimit(bookingAtOnce)
		for _, item := range page {
			if cmp.Or(in.ID, item.ID) == item.ID && cmp.Or(in.To, item.To) == item.To && cmp.Or(in.Merchant, item.Merchant) == item.Merchant {
				events += len(item.Events)
				commits.Go(func() error { return s.resend(r.Context(), item.ID) })
			}
		}
		if err := commits.Wait(); err != nil {
			return nil, err
		}
	}
	if events == 0 && in.ID+in.To+in.Merchant != "" {
		return nil, notFound("an abandoned message for", strings.TrimSpace(in.ID+" "+in.To+" "+in.Merchant))
	}
	s.Log.Info("an operator resent abandoned messages", "by", operatorOf(r), "events", events)
	return map[string]int{"queued": events}, nil
}

func (s *Service) resend(ctx context.Context, account string) (err error) {
	switch kind, _, _ := store.Split(account); kind {
	case kindPayment:
		_, err = update(ctx, s, account, func(p *payment) error { return p.Notices.resend(s.clock()) })
	case kindSettlement:
		_, err = update(ctx, s, account, func(st *settlement) error { return st.Notices.resend(s.clock()) })
	default:
		_, err = update(ctx, s, account, func(d *delivery) error {
			if d.State == deliveryAbandoned {
				d.State = deliveryPending
				d.Tries = 0
				d.Next = s.clock()
			}
			return nil
		})
	}
	return err
}
