package gateway

import (
	"encoding/csv"
	"net/http"
	"strconv"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/gateway/store"
	"github.com/lockstep-tx/lockstep/participants/internal/jsonapi"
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
	out := csv.NewWriter(w)
	err = out.Write([]string{"order_no", "refund_no", "amount_minor", "currency", "status", "paid_at"})
	if err == nil { // A day on each side covers every zone and cutoff.
		from, to := day.AddDate(0, 0, -1).UnixMilli(), day.AddDate(0, 0, 2).UnixMilli()
		err = s.store.Scan(r.Context(), "kind = ? AND updated_ms >= ? AND created_ms < ?", []any{kindPayment, from, to}, func(_ string, a store.Account) error {
			p, err := decode[*payment](a)
			if err != nil {
				return err
			}
			return out.WriteAll(p.rows(name))
		})
	}
	if out.Flush(); err != nil || out.Error() != nil {
		s.Log.Warn("the export of orders failed", "channel", name, "err", err, "write", out.Error())
		panic(http.ErrAbortHandler)
	}
}

func (p *payment) rows(channelName string) (rows [][]string) {
	add := func(orderID, refundID string, amount int64, st state, created, booked time.Time) {
		status, at := "open", created
		switch st {
		case paid, refunded:
			status, at = "paid", booked
		case failed, closed:
			status = "failed"
		}
		rows = append(rows, []string{orderID, refundID, strconv.FormatInt(amount, 10), p.Request.Currency, status, at.Format(time.RFC3339)})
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
