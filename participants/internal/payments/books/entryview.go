package books

import (
	"context"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/jsonapi"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/problem"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
)

// This file presents the entries behind a payout.

// EntryView is an entry on a statement. Its amounts are negative if the merchant gives money back.
type EntryView struct {
	ID       string    `json:"id,omitempty"`
	Type     string    `json:"type"`
	At       time.Time `json:"at,omitzero"`
	Method   string    `json:"method,omitempty"`
	Channel  string    `json:"channel"`
	Payment  string    `json:"payment,omitempty"`
	OrderNo  string    `json:"order_no,omitempty"`
	RefundNo string    `json:"refund_no,omitempty"`
	Amount   int64     `json:"amount"`
	Currency string    `json:"currency"`
	// The other amounts are in SettlementCurrency. Net is Gross less Fee.
	Gross              int64  `json:"gross"`
	Fee                int64  `json:"fee"`
	Net                int64  `json:"net"`
	SettlementCurrency string `json:"settlement_currency"`
	Rate               string `json:"rate,omitempty"`
	ChannelNo          string `json:"channel_no,omitempty"`
	ChannelReference   string `json:"channel_reference,omitempty"`
	FeeVersion         int64  `json:"fee_version,omitempty"`
	// AdjustmentNo and Reason are an adjustment's. The reason of a correction at day end is for operators only.
	AdjustmentNo string `json:"adjustment_no,omitempty"`
	Reason       string `json:"reason,omitempty"`
}

func (it *itemizer) view(e accounting.Entry) EntryView {
	l := e.Line
	v := EntryView{
		ID: e.ID, Type: e.Type, Method: e.Method, Channel: l.Channel, Payment: e.Payment, OrderNo: e.OrderNo, RefundNo: e.RefundNo,
		Amount: l.Amount - l.RefundAmount, Currency: l.Currency, Gross: l.Gross - l.Refunded, Fee: l.Fees, Net: l.Net, SettlementCurrency: l.SettlementCurrency,
		Rate: e.Rate, ChannelNo: e.ChannelNo, ChannelReference: e.ChannelReference, FeeVersion: e.FeeVersion, AdjustmentNo: e.Number,
	}
	if e.Batched {
		v.Reason = e.Author.Reason
	}
	if e.AtMS != 0 {
		v.At = time.UnixMilli(e.AtMS).In(it.zone.Location())
	}
	return v
}

// GetEntries returns all entries of a settlement as JSON or CSV. It writes them as it reads them.
func (s *Keeper) GetEntries(r *http.Request, merchant string) (any, error) {
	format := r.URL.Query().Get("format")
	if format != "" && format != "json" && format != "csv" {
		return nil, problem.Invalid("format", "it must be json or csv")
	}
	st, err := s.requested(r, merchant)
	if err != nil {
		return nil, err
	}
	it, err := s.itemize(r.Context(), merchant, st)
	if err != nil {
		return nil, err
	}
	if format == "csv" {
		it.omitsMark = r.URL.Query().Get("bom") == "false"
		return jsonapi.Stream{ContentType: "text/csv; charset=utf-8", Write: it.writeCSV}, nil
	}
	return jsonapi.Stream{ContentType: "application/json", Write: it.writeJSON}, nil
}

func (it *itemizer) writeJSON(ctx context.Context, w io.Writer) error {
	if _, err := fmt.Fprintf(w, `{"settlement":%s,"payouts":%s,"entries":[`, store.Encode(it.st.ID), store.Encode(it.st.Payouts)); err != nil {
		return err
	}
	separator := ""
	err := it.each(ctx, func(e accounting.Entry) error {
		_, err := fmt.Fprintf(w, "%s%s", separator, store.Encode(it.view(e)))
		separator = ",\n"
		return err
	})
	if err == nil {
		_, err = io.WriteString(w, "]}\n")
	}
	return err
}

// writeMark leaves a file of ASCII as older releases wrote it.
func (it *itemizer) writeMark(ctx context.Context, w io.Writer) error {
	if it.omitsMark {
		return nil
	}
	needsMark := errors.New("a text is not ASCII")
	err := it.each(ctx, func(e accounting.Entry) error {
		if v := it.view(e); !isASCII(v.OrderNo + v.RefundNo + v.AdjustmentNo + v.Reason) {
			return needsMark
		}
		return nil
	})
	if errors.Is(err, needsMark) || err == nil && !isASCII(it.st.MerchantName) {
		_, err = io.WriteString(w, ByteOrderMark)
	}
	return err
}

// writeCSV ends with the carried amounts, so that the column net adds up to the payout of each currency.
func (it *itemizer) writeCSV(ctx context.Context, w io.Writer) error {
	if err := it.writeMark(ctx, w); err != nil {
		return err
	}
	out, merchant := csv.NewWriter(w), Cell(it.st.MerchantName)
	err := out.Write([]string{"merchant", "cycle", "type", "id", "at", "method", "channel", "payment", "order_no", "refund_no", "amount", "currency", "gross", "fee", "net", "settlement_currency",
		"rate", "channel_no", "channel_reference", "fee_version", "adjustment_no", "reason"})
	if err != nil {
		return err
	}
	err = it.each(ctx, func(e accounting.Entry) error {
		v, at := it.view(e), ""
		if !v.At.IsZero() {
			at = v.At.Format(time.RFC3339)
		}
		settled := func(minor int64) string { return channelfile.Decimal(minor, v.SettlementCurrency) }
		return out.Write([]string{
			merchant, it.st.Cycle, v.Type, Cell(v.ID), at, v.Method, Cell(v.Channel), Cell(v.Payment), Cell(v.OrderNo), Cell(v.RefundNo),
			channelfile.Decimal(v.Amount, v.Currency), v.Currency, settled(v.Gross), settled(v.Fee), settled(v.Net), v.SettlementCurrency,
			v.Rate, Cell(v.ChannelNo), Cell(v.ChannelReference), VersionCell(v.FeeVersion), Cell(v.AdjustmentNo), Cell(v.Reason),
		})
	})
	if err != nil {
		return err
	}
	var carried [][]string
	for _, p := range it.st.Payouts {
		add := func(kind string, net int64) {
			if net != 0 {
				carried = append(carried, []string{merchant, it.st.Cycle, kind, "", "", "", "", "", "", "", "", "", "", "", channelfile.Decimal(net, p.Currency), p.Currency, "", "", "", "", "", ""})
			}
		}
		add("carried_in", p.CarriedIn)
		add("carried_out", -p.CarriedOut)
	}
	return out.WriteAll(carried)
}
