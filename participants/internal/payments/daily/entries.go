package daily

import (
	"cmp"
	"context"
	"encoding/csv"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/jsonapi"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/books"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/problem"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/settings"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/trail"
)

// This file lists the postings behind a report.

// row is the part of a posting in one currency.
type row struct {
	ID         string    `json:"id"`
	Type       string    `json:"type"`
	At         time.Time `json:"at"`
	Channel    string    `json:"channel,omitempty"`
	Merchant   string    `json:"merchant,omitempty"`
	Buyer      string    `json:"buyer,omitempty"`
	Payment    string    `json:"payment,omitempty"`
	OrderNo    string    `json:"order_no,omitempty"`
	Number     string    `json:"number,omitempty"`
	ChannelNo  string    `json:"channel_no,omitempty"`
	Rate       string    `json:"rate,omitempty"`
	FeeVersion int64     `json:"fee_version,omitempty"`
	By         string    `json:"by,omitempty"`
	Reason     string    `json:"reason,omitempty"`
	Currency   string    `json:"currency"`
	Amounts
}

var rowColumns = []string{"id", "type", "at", "channel", "merchant", "buyer", "payment", "order_no", "number", "channel_no", "rate", "fee_version", "by", "reason", "currency"}

func (r row) cells() []string {
	text := books.Cell
	return append([]string{
		text(r.ID), r.Type, r.At.Format(time.RFC3339), text(r.Channel), text(r.Merchant), text(r.Buyer), text(r.Payment), text(r.OrderNo), text(r.Number),
		text(r.ChannelNo), r.Rate, books.VersionCell(r.FeeVersion), text(r.By), text(r.Reason), r.Currency,
	}, r.Cells(r.Currency)...)
}

func rowsOf(e accounting.Entry, zone *time.Location) (rows []row) {
	for _, l := range e.Legs {
		i := slices.IndexFunc(rows, func(r row) bool { return r.Currency == l.Currency })
		if i < 0 {
			i = len(rows)
			rows = append(rows, row{
				ID: e.ID, Type: e.Type, At: time.UnixMilli(e.ReportedMS()).In(zone), Channel: e.Channel(), Merchant: e.Merchant, Buyer: e.Buyer, Payment: e.Payment,
				OrderNo: e.OrderNo, Number: cmp.Or(e.Number, e.RefundNo), ChannelNo: e.ChannelNo, Rate: e.Rate, FeeVersion: e.FeeVersion, By: e.Author.By, Reason: e.Author.Reason, Currency: l.Currency,
			})
		}
		rows[i].add(l)
	}
	return rows
}

// eachRow visits the rows of a request.
type eachRow func(ctx context.Context, visit func(row) error) error

// GetEntries serves GET /reports/{day}/entries. It writes the rows as it reads them.
func (s *Reporter) GetEntries(r *http.Request) (any, error) {
	_, day, err := s.requested(r, "format", "type")
	if err != nil {
		return nil, err
	}
	if err := s.catchUp(r.Context()); err != nil { // A list of rows could not say that it is incomplete.
		return nil, problem.Unavailable("this region may lack another's entries: %v", err)
	}
	wanted := r.URL.Query().Get("type")
	if r.URL.Query().Has("type") && !slices.Contains(entryTypes, wanted) {
		return nil, problem.Invalid("type", "it must be one of: %s", strings.Join(entryTypes, ", "))
	}
	each := eachRow(func(ctx context.Context, visit func(row) error) error {
		return s.eachEntry(ctx, day.span, func(e accounting.Entry) (err error) {
			for _, r := range rowsOf(e, day.zone) {
				if err == nil && cmp.Or(wanted, r.Type) == r.Type {
					err = visit(r)
				}
			}
			return err
		})
	})
	switch r.URL.Query().Get("format") {
	case "", "json":
		return jsonapi.Stream{ContentType: "application/json", Write: each.writeJSON}, nil
	case "csv":
		return jsonapi.Stream{ContentType: csvType, Write: each.writeCSV}, nil
	}
	return nil, problem.Invalid("format", "it must be json or csv")
}

var entryTypes = func() (kinds []string) {
	for _, l := range labels {
		kinds = append(kinds, l.kind)
	}
	return kinds
}()

// clockSlack is how much earlier than its posting a document may seem to be written.
const clockSlack = 24 * time.Hour

func (s *Reporter) eachEntry(ctx context.Context, day span, visit func(accounting.Entry) error) error {
	fromMS := day.fromMS - clockSlack.Milliseconds()
	authors, names, err := s.authorsAndNames(ctx, day)
	if err != nil {
		return fmt.Errorf("read the authors of the payouts and refunds: %w", err)
	}
	return s.Store.Scan(ctx, "kind IN (?, ?, ?) AND updated_ms >= ?", []any{store.KindPayment, store.KindBatch, store.KindSettlement, fromMS}, func(id string, a store.Account) error {
		entries, _, err := entriesOf(id, a, map[string]int64{})
		for _, e := range entries {
			e.Author = cmp.Or(e.Author, authors[step{id: e.ID}], authors[step{e.Payment, e.RefundNo}])
			e.Merchant = cmp.Or(names[e.Merchant], e.Merchant)
			if err == nil && day.has(e.ReportedMS()) {
				err = visit(e)
			}
		}
		return err
	})
}

// step is a settlement, or a payment with the number of a refund.
type step struct{ id, refundNo string }

// refundTime is how long after its request an operator's refund is still listed with its author.
const refundTime = 30 * 24 * time.Hour

// authorsAndNames returns the authors that only the audit trail has, and the merchants' own names by alias.
func (s *Reporter) authorsAndNames(ctx context.Context, day span) (map[step]accounting.Author, map[string]string, error) {
	authors, names := map[step]accounting.Author{}, map[string]string{}
	args := []any{store.KindMerchant, store.KindAudit, day.fromMS - refundTime.Milliseconds(), day.beforeMS + clockSlack.Milliseconds()}
	return authors, names, s.Store.Scan(ctx, "kind = ? OR kind = ? AND updated_ms >= ? AND created_ms < ?", args, func(id string, stored store.Account) error {
		if kind, _, merchant := store.Split(id); kind == store.KindMerchant {
			m, err := store.Decode[*settings.Merchant](stored)
			names[merchant] = m.BalanceID(merchant)
			return err
		}
		a, err := store.Decode[accounting.Action](stored)
		switch refund := (step{a.Payment, a.Number}); {
		case a.Type == books.TypeSettled && day.has(a.At.UnixMilli()):
			authors[step{id: a.ID}] = a.Author
		case a.Type == trail.TypeRefund && a.Outcome != trail.Refused && (authors[refund].By == "" || a.At.Before(authors[refund].At)):
			authors[refund] = a.Author
		}
		return err
	})
}

func (each eachRow) writeJSON(ctx context.Context, w io.Writer) error {
	if _, err := io.WriteString(w, `{"entries":[`); err != nil {
		return err
	}
	separator := ""
	err := each(ctx, func(r row) error {
		_, err := fmt.Fprintf(w, "%s%s", separator, store.Encode(r))
		separator = ",\n"
		return err
	})
	if err == nil {
		_, err = io.WriteString(w, "]}\n")
	}
	return err
}

func (each eachRow) writeCSV(ctx context.Context, w io.Writer) error {
	if _, err := fmt.Fprintln(w, books.ByteOrderMark+strings.Join(slices.Concat(rowColumns, amountColumns), ",")); err != nil {
		return err
	}
	out := csv.NewWriter(w)
	err := each(ctx, func(r row) error { return out.Write(r.cells()) })
	out.Flush()
	return cmp.Or(err, out.Error())
}
