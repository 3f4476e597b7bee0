package daily

import (
	"bytes"
	"cmp"
	"encoding/csv"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/internal/jsonapi"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/books"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/problem"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"

	_ "embed"
	"html/template"
)

//go:embed report.html
var pageText string

var page = template.Must(template.New("report").Funcs(template.FuncMap{
	"money":   func(n int64, currency string) string { return withSeparators(channelfile.Money(n, currency)) },
	"grouped": withSeparators, "json": briefly,
}).Parse(pageText))

// briefly cuts off a long value, such as a key. The JSON report has all of it.
func briefly(v any) string {
	const most = 80
	text := []rune(string(store.Encode(v)))
	if len(text) > most {
		return string(text[:most]) + "…"
	}
	return string(text)
}

const csvType = "text/csv; charset=utf-8"

// GetReport serves GET /reports/{day} as JSON, CSV or a page.
func (s *Reporter) GetReport(r *http.Request) (any, error) {
	format := cmp.Or(r.URL.Query().Get("format"), "json")
	if format != "json" && format != "csv" && format != "html" {
		return nil, problem.Invalid("format", "it must be json, csv or html")
	}
	check := cmp.Or(r.URL.Query().Get("check"), "false")
	if check != "true" && check != "false" {
		return nil, problem.Invalid("check", "it must be true or false")
	}
	c, day, err := s.requested(r, "format", "check")
	if err != nil {
		return nil, err
	}
	report, err := s.report(r.Context(), c, day, check == "true")
	if err != nil || format == "json" {
		return report, err
	}
	var out bytes.Buffer
	if format == "csv" {
		err = csv.NewWriter(&out).WriteAll(report.records())
		return jsonapi.Document{ContentType: csvType, Body: out.Bytes()}, err
	}
	err = page.Execute(&out, report)
	return jsonapi.Document{ContentType: "text/html; charset=utf-8", Body: out.Bytes()}, err
}

// records ends with the faults and notes, so that the file cannot pass for balanced or final when it is not.
func (r *Report) records() [][]string {
	all := [][]string{slices.Concat([]string{"day", "currency", "type", "channel", "count"}, amountColumns, []string{"text"})}
	for _, sheet := range r.Currencies {
		add := func(kind, channel, count string, a Amounts) {
			all = append(all, slices.Concat([]string{r.Day, sheet.Currency, kind, books.Cell(channel), count}, a.Cells(sheet.Currency), []string{""}))
		}
		add("opening", "", "", sheet.Opening)
		for _, m := range sheet.Movements {
			add(m.Type, m.Channel, strconv.FormatInt(m.Count, 10), m.Amounts)
		}
		add("closing", "", "", sheet.Closing)
	}
	remark := func(kind string, texts []string) {
		for _, text := range texts {
			all = append(all, slices.Concat([]string{r.Day, "", kind, "", ""}, make([]string, len(amountColumns)), []string{text}))
		}
	}
	for _, b := range r.Bank {
		for _, item := range b.Items {
			remark("bank_item", []string{strings.TrimSpace(item.Text + ": " + channelfile.Money(item.Amount, item.Currency) + " " + item.Day + " " + item.Reference)})
		}
		remark("bank_balance", []string{"the bank's statements add up to " + channelfile.Money(b.Balance, b.Currency)})
	}
	for _, owed := range r.Receivables {
		since := strings.TrimSuffix(" since "+owed.Since, " since ")
		remark("receivable", []string{"channel " + owed.Channel + " owes " + channelfile.Money(owed.Amount, owed.Currency) + since})
	}
	for _, debtor := range r.Debtors {
		remark("debtor", []string{"merchant " + debtor.Merchant + " owes " + channelfile.Money(debtor.Debt, debtor.Currency)})
	}
	remark("fault", r.Faults)
	remark("note", r.Notes)
	return all
}
