package books

import (
	"bytes"
	"cmp"
	_ "embed"
	"encoding/csv"
	"html/template"
	"net/http"
	"strconv"

	"github.com/lockstep-tx/lockstep/participants/internal/jsonapi"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/problem"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
)

//go:embed statement.html
var statementText string

var statementPage = template.Must(template.New("statement").Funcs(template.FuncMap{"money": channelfile.Money}).Parse(statementText))

// GetSettlement returns a merchant's statement as JSON, CSV or a page.
func (s *Keeper) GetSettlement(r *http.Request, merchant string) (any, error) {
	cycle := r.PathValue("cycle")
	if err := cmp.Or(jsonapi.CheckQuery(r, "format"), problem.CheckDay("cycle", cycle)); err != nil {
		return nil, err
	}
	st, _, err := store.Load[*Settlement](r.Context(), s.Store, store.SettlementAccount(merchant, cycle))
	if err != nil || st == nil {
		return nil, cmp.Or(err, problem.NotFound("settlement", cycle))
	}
	var out bytes.Buffer
	switch r.URL.Query().Get("format") {
	case "", "json":
		return st, nil
	case "csv":
		err := csv.NewWriter(&out).WriteAll(st.records())
		return jsonapi.Document{ContentType: "text/csv; charset=utf-8", Body: out.Bytes()}, err
	case "html":
		c, err := s.Settings.Current(r.Context())
		if err != nil {
			return nil, err
		}
		m, err := s.Settings.Merchant(r.Context(), merchant)
		if err != nil {
			return nil, err
		}
		st.Merchant, st.Created = m.BalanceID(merchant), st.Created.In(c.Location())
		err = statementPage.Execute(&out, st)
		return jsonapi.Document{ContentType: "text/html; charset=utf-8", Body: out.Bytes()}, err
	}
	return nil, problem.Invalid("format", "it must be json, csv or html")
}

// records has decimal amounts. Ids and channel names start with a letter or digit, so no cell is a formula.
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
	return all
}
