package report

import (
	"cmp"
	_ "embed"
	"fmt"
	"html/template"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
	"github.com/lockstep-tx/lockstep/region/reconcile/dayend"
)

//go:embed report.html.tmpl
var pageText string

var titles = map[dayend.Class]string{
	dayend.Long: "Only in our records", dayend.Short: "Only in the statement", dayend.LostAnswer: "Paid, but undecided in our records",
	dayend.AmountDiffers: "Amounts differ", dayend.StateDiffers: "Statuses differ", dayend.TimeDiffers: "Times differ", dayend.Duplicate: "Duplicate",
	dayend.LateOriginal: "Listed after our refund", dayend.BadLine: "Unreadable line", dayend.TakenBack: "Taken back by the channel",
	dayend.Corrected: "Corrected by the channel", dayend.Uncompared: "Channel not reconciled",
	dayend.Dispute: "Dispute or chargeback", dayend.Fee: "Fee", dayend.Adjustment: "Adjustment", dayend.Unreferenced: "Without our reference",
	dayend.CarriedForward: "Timing: carried forward to the next statement", dayend.OtherDay: "Timing: matched with another day",
}

var (
	statuses = map[dayend.Status]string{dayend.StatusDue: "In progress", dayend.StatusOpen: "Open", dayend.StatusEnded: "Resolved"}
	subjects = map[channelfile.Kind]string{channelfile.Business: "Payments and refunds", channelfile.Funds: "Settled totals", channelfile.Bill: "Account entries"}
	// caseIDs are left to the evidence.
	caseIDs = regexp.MustCompile(` \(case [0-9a-f]{24}\)|(?:,|; see) case [0-9a-f]{24}| as recon-[0-9a-f]{24}`)
)

func title(class dayend.Class) string { return cmp.Or(titles[class], string(class)) }

// sentence prepares a message for a reader who does not use the CLI.
func sentence(text string) string {
	text = caseIDs.ReplaceAllString(text, "")
	if text != "" && text[0] >= 'a' && text[0] <= 'z' {
		return strings.ToUpper(text[:1]) + text[1:]
	}
	return text
}

// amount writes minor units as 1,234.50.
func amount(minor int64, currency string) string {
	text := channelfile.Decimal(minor, currency)
	whole, _, _ := strings.Cut(text, ".")
	for i := len(whole) - 3; i > 0 && text[i-1] != '-'; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return text
}

type cause struct {
	Title  string
	Amount int64
}

// causes explains the difference between the two sides, and shows any remainder.
func causes(t dayend.Total) (list []cause) {
	left := t.Theirs.Net() - t.Ours.Net()
	for _, name := range slices.Sorted(maps.Keys(t.Explained)) {
		list = append(list, cause{title(dayend.Class(name)), t.Explained[name]})
		left -= t.Explained[name]
	}
	if left != 0 {
		list = append(list, cause{"Unexplained", left})
	}
	return list
}

// HTML writes the report of a run as one page. held says why nothing is reversed, "" if nothing is in the way.
func HTML(w io.Writer, r *dayend.Run, held string, findings Findings) error {
	zone, err := time.LoadLocation(r.Zone)
	if err != nil {
		return fmt.Errorf("report: %w", err)
	}
	page, err := template.New("page").Funcs(template.FuncMap{
		"amount": amount, "causes": causes, "title": title, "sentence": sentence,
		"minus":  func(a, b int64) int64 { return a - b },
		"status": func(s dayend.Status) string { return statuses[s] },
		"date":   func(ms int64) string { return time.UnixMilli(ms).In(zone).Format(time.DateOnly) },
		"timed": func(ms int64) bool { // a bank's booking date is stored as its midnight
			return r.Kind != channelfile.Bill || time.UnixMilli(ms).In(zone).Format(time.TimeOnly) != "00:00:00"
		},
		"clock": func(ms int64) string {
			return strings.TrimSuffix(time.UnixMilli(ms).In(zone).Format("15:04:05 UTC-07:00"), "+00:00")
		},
	}).Parse(pageText)
	if err != nil {
		return fmt.Errorf("report: %w", err)
	}
	classes := slices.AppendSeq(slices.Collect(maps.Keys(r.Standing)), maps.Keys(r.Ended))
	slices.Sort(classes)
	head := struct {
		*dayend.Run
		Date, Subject, Held string
		Classes             []dayend.Class
		Unreadable          int
	}{r, r.Day, subjects[r.Kind], held, slices.Compact(classes), r.Standing[dayend.BadLine] + r.Ended[dayend.BadLine]}
	if day, err := time.Parse("20060102", r.Day); err == nil {
		head.Date = day.Format("2 January 2006")
	}
	if err := page.ExecuteTemplate(w, "head", head); err != nil {
		return fmt.Errorf("report: %w", err)
	}
	rows := 0
	err = findings(func(f dayend.Finding) error {
		rows++
		return page.ExecuteTemplate(w, "row", struct {
			view
			Number int
		}{viewOf(f), rows})
	})
	if err != nil {
		return fmt.Errorf("report: %w", err)
	}
	return page.ExecuteTemplate(w, "foot", rows)
}
