package books

import (
	"bytes"
	"cmp"
	"context"
	_ "embed"
	"encoding/csv"
	"errors"
	"fmt"
	"html/template"
	"net/http"
	"slices"
	"strconv"

	"github.com/lockstep-tx/lockstep/participants/internal/jsonapi"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/problem"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
)

//go:embed statement.html
var statementText string

var statementPage = template.Must(template.New("statement").Funcs(template.FuncMap{"money": channelfile.Money}).Parse(statementText))

// maxStatementEntries bounds the entries on a statement. GetEntries has any number.
const maxStatementEntries = 1000

// statement is a settlement with its entries, oldest first.
type statement struct {
	*Settlement
	Entries []EntryView `json:"entries,omitzero"`
	// Omitted says why it has no Entries.
	Omitted string `json:"entries_omitted,omitempty"`
}

// requested returns the settlement that a request names.
func (s *Keeper) requested(r *http.Request, merchant string) (*Settlement, error) {
	cycle := r.PathValue("cycle")
	if err := cmp.Or(jsonapi.CheckQuery(r, "format", "bom"), problem.CheckDay("cycle", cycle)); err != nil {
		return nil, err
	}
	if bom := r.URL.Query().Get("bom"); bom != "" && bom != "true" && bom != "false" {
		return nil, problem.Invalid("bom", "it must be true or false")
	}
	st, _, err := store.Load[*Settlement](r.Context(), s.Store, store.SettlementAccount(merchant, cycle))
	if err != nil || st == nil {
		return nil, cmp.Or(err, problem.NotFound("settlement", cycle))
	}
	return st, s.addName(r.Context(), st)
}

// GetSettlement returns a merchant's statement as JSON, CSV or a page.
func (s *Keeper) GetSettlement(r *http.Request, merchant string) (any, error) {
	st, err := s.requested(r, merchant)
	if err != nil {
		return nil, err
	}
	var out bytes.Buffer
	switch r.URL.Query().Get("format") {
	case "", "json":
		return s.withEntries(r.Context(), st), nil
	case "csv":
		if !isASCII(st.MerchantName) && r.URL.Query().Get("bom") != "false" {
			out.WriteString(ByteOrderMark)
		}
		err := csv.NewWriter(&out).WriteAll(st.records())
		return jsonapi.Document{ContentType: "text/csv; charset=utf-8", Body: out.Bytes()}, err
	case "html":
		c, err := s.Settings.Current(r.Context())
		if err != nil {
			return nil, err
		}
		st.Created = st.Created.In(c.Location())
		err = statementPage.Execute(&out, s.withEntries(r.Context(), st))
		return jsonapi.Document{ContentType: "text/html; charset=utf-8", Body: out.Bytes()}, err
	}
	return nil, problem.Invalid("format", "it must be json, csv or html")
}

var errTooManyEntries = fmt.Errorf("there are more than %d", maxStatementEntries)

// withEntries does not fail, because the totals are complete without the entries.
func (s *Keeper) withEntries(ctx context.Context, st *Settlement) statement {
	if s.Listing == nil {
		return statement{Settlement: st}
	}
	switch entries, err := s.fewEntries(ctx, st); {
	case errors.Is(err, errTooManyEntries):
		return statement{Settlement: st, Omitted: err.Error() + "; add /entries to the statement's path to get them"}
	case err != nil:
		s.Log.Warn("a statement's entries could not be read", "settlement", st.ID, "err", err)
		return statement{Settlement: st, Omitted: "this region cannot read them now; repeat the request later"}
	default:
		return statement{Settlement: st, Entries: entries}
	}
}

func (s *Keeper) fewEntries(ctx context.Context, st *Settlement) ([]EntryView, error) {
	var count int64
	for _, l := range st.Lines {
		count += l.Payments + l.Refunds
	}
	if count > maxStatementEntries {
		return nil, errTooManyEntries
	}
	ctx, cancel := context.WithTimeout(ctx, store.RequestTimeout/2)
	defer cancel()
	it, err := s.itemize(ctx, st.Merchant, st)
	if err != nil {
		return nil, err
	}
	entries := []EntryView{}
	err = it.each(ctx, func(e accounting.Entry) error {
		if entries = append(entries, it.view(e)); len(entries) > maxStatementEntries {
			return errTooManyEntries
		}
		return nil
	})
	slices.SortFunc(entries, func(a, b EntryView) int { return cmp.Or(a.At.Compare(b.At), cmp.Compare(a.ID, b.ID)) })
	return entries, err
}

// records has decimal amounts. Ids and channel names start with a letter or digit, so no cell is a formula.
// A merchant with an alias has its own id in one more column.
func (st *Settlement) records() [][]string {
	all := [][]string{{"merchant", "cycle", "type", "channel", "currency", "payments", "amount", "refunds", "refund_amount", "settlement_currency", "gross", "fees", "refunded", "net"}}
	for _, l := range st.Lines {
		settled := func(minor int64) string { return channelfile.Decimal(minor, l.SettlementCurrency) }
		all = append(all, []string{
			st.Merchant, st.Cycle, "sales", l.Channel, l.Currency, strconv.FormatInt(l.Payments, 10), channelfile.Decimal(l.Amount, l.Currency),
			strconv.FormatInt(l.Refunds, 10), channelfile.Decimal(l.RefundAmount, l.Currency),
			l.SettlementCurrency, settled(l.Gross), settled(l.Fees), settled(l.Refunded), settled(l.Net),
		})
	}
	for _, p := range st.Payouts {
		total := func(kind string, minor int64) []string {
			return []string{st.Merchant, st.Cycle, kind, "", "", "", "", "", "", p.Currency, "", "", "", channelfile.Decimal(minor, p.Currency)}
		}
		all = append(all, total("carried_in", p.CarriedIn), total("payout", p.Amount), total("carried_out", p.CarriedOut))
	}
	if st.MerchantName != st.Merchant {
		all[0] = append(all[0], "merchant_name")
		for i := 1; i < len(all); i++ {
			all[i] = append(all[i], Cell(st.MerchantName))
		}
	}
	return all
}
