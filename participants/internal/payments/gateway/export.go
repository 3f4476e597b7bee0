package gateway

import (
	"cmp"
	"context"
	"encoding/csv"
	"errors"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/jsonapi"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/history"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/problem"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
)

// ExportOrders writes a channel's orders and refunds around a day, as `lockstep recon compare --orders` reads them.
// No column holds a user's text. A failure aborts the response, so that a partial file cannot pass for a complete one.
func (s *Service) ExportOrders(w http.ResponseWriter, r *http.Request) {
	name := r.PathValue("name")
	day, err := time.Parse(time.DateOnly, r.URL.Query().Get("day"))
	if err != nil {
		err = problem.CheckDay("day", "")
	} else if s.Channels[name] == nil {
		err = problem.NotFound("channel", name)
	}
	if err := cmp.Or(jsonapi.CheckQuery(r, "day"), err); err != nil {
		jsonapi.Route(s.Log, 0, func(*http.Request) (any, error) { return nil, err }).ServeHTTP(w, r)
		return
	}
	w.Header().Set("Content-Type", "text/csv")
	if err := s.WriteOrders(r.Context(), w, name, day); err != nil {
		s.Log.Warn("the export of orders failed", "channel", name, "err", err)
		panic(http.ErrAbortHandler)
	}
}

// Around returns a window with a day on each side, which covers every zone and cutoff.
func Around(day time.Time) (fromMS, toMS int64) {
	return day.AddDate(0, 0, -1).UnixMilli(), day.AddDate(0, 0, 2).UnixMilli()
}

// WriteOrders writes the rows of EachRow as CSV.
func (s *Service) WriteOrders(ctx context.Context, w io.Writer, name string, day time.Time) error {
	out := csv.NewWriter(w)
	if err := out.Write([]string{"order_no", "refund_no", "amount_minor", "currency", "status", "paid_at"}); err != nil {
		return err
	}
	err := s.EachRow(ctx, name, day, func(r OrderRow) error { return out.Write(r.record()) })
	out.Flush()
	return errors.Join(err, out.Error())
}

// EachRow visits this region's rows of a channel around a day.
func (s *Service) EachRow(ctx context.Context, name string, day time.Time, visit func(OrderRow) error) error {
	return s.eachPayment(ctx, day, func(p *Payment) error {
		for _, r := range p.orderRows(name) {
			if err := visit(r); err != nil {
				return err
			}
		}
		return nil
	})
}

// WithHistory returns the ids of this region's payments around a day about which day end has recorded something.
func (s *Service) WithHistory(ctx context.Context, day time.Time) (map[string]bool, error) {
	ids := map[string]bool{}
	from, to := Around(day)
	const clause = "kind = ? AND updated_ms >= ? AND created_ms < ? AND state LIKE ?"
	err := s.Store.Scan(ctx, clause, []any{store.KindPayment, from, to, "%" + history.CounterPrefix + "%"}, func(_ string, a store.Account) error {
		p, err := decodePayment(a)
		if p != nil && p.history.HasStatements() {
			ids[p.ID] = true
		}
		return err
	})
	return ids, err
}

// UsedChannels returns the channels with an order or refund that was created or completed on a day, whatever the settings have now.
// onDay reports whether a time belongs to that day at a channel.
func (s *Service) UsedChannels(ctx context.Context, day time.Time, onDay func(channel string, t time.Time) bool) (map[string]bool, error) {
	used := map[string]bool{}
	err := s.eachPayment(ctx, day, func(p *Payment) error {
		for _, a := range p.Attempts {
			for _, r := range p.orderRows(a.Channel) {
				if onDay(a.Channel, r.created) || onDay(a.Channel, r.At) {
					used[a.Channel] = true
				}
			}
		}
		return nil
	})
	return used, err
}

func (s *Service) eachPayment(ctx context.Context, day time.Time, visit func(*Payment) error) error {
	from, to := Around(day)
	return s.Store.Scan(ctx, "kind = ? AND updated_ms >= ? AND created_ms < ?", []any{store.KindPayment, from, to}, func(_ string, a store.Account) error {
		p, err := decodePayment(a)
		if err != nil {
			return err
		}
		return visit(p)
	})
}

// OrderRow is an order or refund as a channel's statement should list it.
type OrderRow struct {
	order, Refund, Currency string
	Amount                  int64
	State                   channelfile.State
	At, created             time.Time
	// channel is where it is listed. isBooked means that it is paid only by the action book.
	channel  string
	isBooked bool
}

func (r OrderRow) record() []string {
	return []string{r.order, r.Refund, strconv.FormatInt(r.Amount, 10), r.Currency, r.State.String(), r.At.Format(time.RFC3339)}
}

// Key is the Key of a finding about the row.
func (r OrderRow) Key() string { return strings.TrimSuffix(r.order+"/"+r.Refund, "/") }

func (p *Payment) orderRows(channelName string) (rows []OrderRow) {
	add := func(orderID, refundID string, amount int64, st State, created, booked time.Time) {
		status, at := channelfile.Open, created
		switch st {
		case Paid, Refunded:
			status, at = channelfile.Paid, booked
		case Failed, Closed:
			status = channelfile.Failed
		}
		made := p.adjustmentOf(cmp.Or(refundID, orderID))
		isBooked := made != nil && made.Action == ActionBook
		if isBooked {
			status, at = channelfile.Paid, made.ListedAt
		} else if made != nil {
			status = channelfile.Failed
		}
		rows = append(rows, OrderRow{orderID, refundID, p.Request.Currency, amount, status, at, created, channelName, isBooked})
	}
	for _, a := range p.Attempts {
		switch {
		case a.Channel != channelName:
		case !a.Returned.IsZero():
			add(a.OrderID, "", p.Request.Amount, Paid, a.Created, a.Returned)
			add(a.OrderID, a.OrderID, p.Request.Amount, Refunded, a.Created, a.Returned)
		default:
			add(a.OrderID, "", p.Request.Amount, a.State, a.Created, p.PaidAt)
		}
	}
	for _, r := range p.Refunds {
		switch a := p.attemptNumbered(r.Attempt); {
		case a.Channel != channelName:
		case !r.AcceptedAt.IsZero() && r.State != Failed: // The statement lists it once, on the day of its acceptance.
			add(a.OrderID, r.ID, r.Amount, Refunded, r.Created, r.AcceptedAt)
		default:
			add(a.OrderID, r.ID, r.Amount, r.State, r.Created, r.RefundedAt)
		}
	}
	return rows
}
