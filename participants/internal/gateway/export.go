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

	"github.com/lockstep-tx/lockstep/participants/internal/gateway/store"
	"github.com/lockstep-tx/lockstep/participants/internal/jsonapi"
	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
)

// exportOrders writes a channel's orders and refunds around a day, as `lockstep recon compare --orders` reads them.
// No column holds a user's text. A failure aborts the response, so that a partial file cannot pass for a complete one.
func (s *Service) exportOrders(w http.ResponseWriter, r *http.Request) {
	name := r.PathValue("name")
	day, err := time.Parse(time.DateOnly, r.URL.Query().Get("day"))
	if err != nil || s.Channels[name] == nil {
		jsonapi.Route(s.Log, 0, func(*http.Request) (any, error) {
			if err != nil {
				return nil, checkDay("day", "")
			}
			return nil, notFound("channel", name)
		}).ServeHTTP(w, r)
		return
	}
	w.Header().Set("Content-Type", "text/csv")
	if err := s.writeOrders(r.Context(), w, name, day); err != nil {
		s.Log.Warn("the export of orders failed", "channel", name, "err", err)
		panic(http.ErrAbortHandler)
	}
}

// around returns a window with a day on each side, which covers every zone and cutoff.
func around(day time.Time) (fromMS, toMS int64) {
	return day.AddDate(0, 0, -1).UnixMilli(), day.AddDate(0, 0, 2).UnixMilli()
}

func (s *Service) writeOrders(ctx context.Context, w io.Writer, name string, day time.Time) error {
	out := csv.NewWriter(w)
	if err := out.Write([]string{"order_no", "refund_no", "amount_minor", "currency", "status", "paid_at"}); err != nil {
		return err
	}
	err := s.eachRow(ctx, name, day, func(r orderRow) error { return out.Write(r.record()) })
	out.Flush()
	return errors.Join(err, out.Error())
}

// eachRow visits this region's rows of a channel around a day.
func (s *Service) eachRow(ctx context.Context, name string, day time.Time, visit func(orderRow) error) error {
	from, to := around(day)
	return s.store.Scan(ctx, "kind = ? AND updated_ms >= ? AND created_ms < ?", []any{kindPayment, from, to}, func(_ string, a store.Account) error {
		p, err := decode[*payment](a)
		if err != nil {
			return err
		}
		for _, r := range p.orderRows(name) {
			if err := visit(r); err != nil {
				return err
			}
		}
		return nil
	})
}

// orderRow is an order or refund as a channel's statement should list it.
type orderRow struct {
	order, refund, currency string
	amount                  int64
	state                   channelfile.State
	at                      time.Time
}

func (r orderRow) record() []string {
	return []string{r.order, r.refund, strconv.FormatInt(r.amount, 10), r.currency, r.state.String(), r.at.Format(time.RFC3339)}
}

// key is the Key of a finding about the row.
func (r orderRow) key() string { return strings.TrimSuffix(r.order+"/"+r.refund, "/") }

func (p *payment) orderRows(channelName string) (rows []orderRow) {
	add := func(orderID, refundID string, amount int64, st state, created, booked time.Time) {
		status, at := channelfile.Open, created
		switch st {
		case paid, refunded:
			status, at = channelfile.Paid, booked
		case failed, closed:
			status = channelfile.Failed
		}
		if made := p.adjustmentOf(cmp.Or(refundID, orderID)); made != nil && made.Action == actionBook {
			status, at = channelfile.Paid, made.ListedAt
		} else if made != nil {
			status = channelfile.Failed
		}
		rows = append(rows, orderRow{orderID, refundID, p.Request.Currency, amount, status, at})
	}
	for _, a := range p.Attempts {
		switch {
		case a.Channel != channelName:
		case !a.Returned.IsZero():
			add(a.OrderID, "", p.Request.Amount, paid, a.Created, a.Returned)
			add(a.OrderID, a.OrderID, p.Request.Amount, refunded, a.Created, a.Returned)
		default:
			add(a.OrderID, "", p.Request.Amount, a.State, a.Created, p.PaidAt)
		}
	}
	for _, r := range p.Refunds {
		switch {
		case p.last().Channel != channelName:
		case !r.AcceptedAt.IsZero() && r.State != failed: // The statement lists it once, on the day of its acceptance.
			add(p.last().OrderID, r.ID, r.Amount, refunded, r.Created, r.AcceptedAt)
		default:
			add(p.last().OrderID, r.ID, r.Amount, r.State, r.Created, r.RefundedAt)
		}
	}
	return rows
}
