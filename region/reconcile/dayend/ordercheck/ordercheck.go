// Package ordercheck compares a channel's statement with a team's own orders and only reports the result.
// It needs no server, keeps no state and never writes to the orders.
package ordercheck

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
	"github.com/lockstep-tx/lockstep/region/reconcile/dayend"
)

// Result is a comparison.
type Result struct {
	*dayend.Preview
	// OtherDays counts the paid orders that are outside the day. The statement is not expected to list them.
	OtherDays int64
}

// Compare reads one day's statement, which may have several parts. day (yyyymmdd) may be empty if the files' names say it.
// partial accepts a day that has not ended.
func Compare(ctx context.Context, mapping *channelfile.Mapping, statements []string, day string, partial bool, source Source) (_ *Result, err error) {
	if mapping.Kind == channelfile.Funds {
		return nil, errors.New("a statement of the kind funds has only totals; compare orders with a business or bill statement")
	}
	if mapping.Kind == channelfile.Bill && len(mapping.Accounts) != 1 {
		return nil, errors.New("orders are compared with one account, but the mapping lists several")
	}
	dir, err := os.MkdirTemp("", "lockstep-compare-*")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	book, err := dayend.Open(ctx, "sqlite:"+filepath.Join(dir, "book.db"), filepath.Join(dir, "book"))
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, book.DB.Close()) }()
	if partial { // Today has ended in every zone two days from now.
		book.Now = func() time.Time { return time.Now().AddDate(0, 0, 2) }
	}
	book.OpaqueReferences = true
	book.Observe = source.Observe
	m := *mapping
	// The orders decide the keys of a channel's statement, whereas a bank's statement decides those of the orders.
	ours := &orders{db: book.DB}
	if m.Kind == channelfile.Business {
		ours.byMerchant = !m.Has("payment")
		if err := ours.load(ctx, source, m.Currency, dir); err != nil {
			return nil, fmt.Errorf("orders: %w", err)
		}
		if !ours.byMerchant && !m.Has("payment") { // the orders name no merchant, so the order number alone is the key
			m.Fields = maps.Clone(m.Fields)
			m.Fields["payment"] = m.Fields["order_no"]
		}
	}
	names := map[string]string{}
	if day != "" {
		if statements, err = nameFor(&m, statements, day, dir, names); err != nil {
			return nil, err
		}
	}
	var end time.Time
	for _, path := range statements {
		f, err := book.Load(ctx, &m, path)
		if err != nil && strings.Contains(err.Error(), "name: ") {
			err = fmt.Errorf("%w; name the statement's day with --day", err)
		}
		if err != nil {
			return nil, fmt.Errorf("statement: %w", err)
		}
		if day != "" && f.Day != day {
			return nil, fmt.Errorf("statement: the files are from two days, %s and %s", day, f.Day)
		}
		day, end = f.Day, time.UnixMilli(f.CutMS)
	}
	if m.Kind == channelfile.Bill {
		ours.bank = &bank{mapping: &m, statements: statements, day: day}
		if err := ours.load(ctx, source, m.Currency, dir); err != nil {
			return nil, fmt.Errorf("orders: %w", err)
		}
	}
	if !ours.timed || m.Time != "unix" && !strings.Contains(m.Time, "4") { // one side has only dates: 4 is a layout's minute
		source.Tolerance = max(source.Tolerance, 25*time.Hour)
	}
	preview, err := book.PreviewWithin(ctx, &m, ours, day, source.Tolerance)
	if errors.As(err, new(*dayend.TooManyError)) {
		err = fmt.Errorf("%w; also check --orders-zone", err)
	}
	if err != nil {
		return nil, err
	}
	if time.Now().Before(end) {
		preview.Warning = strings.TrimSuffix("the day ends at "+end.UTC().Format(time.RFC3339)+", so compare it again after that; "+preview.Warning, "; ")
	}
	for _, path := range statements {
		preview.Run.Files = append(preview.Run.Files, cmp.Or(names[filepath.Base(path)], filepath.Base(path)))
	}
	if err := ours.describe(ctx, source, preview); err != nil {
		return nil, err
	}
	return &Result{preview, preview.Run.Orders.OtherDays}, ours.label(ctx, preview.Findings, names)
}

// describe adds the excluded orders to the result, and warns if a wrong time zone may have excluded them.
func (o *orders) describe(ctx context.Context, source Source, p *dayend.Preview) error {
	scope := &dayend.OrderScope{Source: filepath.Base(cmp.Or(source.File, "database query")), Zone: cmp.Or(source.Zone, "UTC")}
	var all int64
	err := o.db.QueryRowContext(ctx, "SELECT count(*), count(*) FILTER (WHERE state <> ?1), count(*) FILTER (WHERE state = ?1 AND amount = 0) FROM own_order",
		int(channelfile.Paid)).Scan(&all, &scope.Unpaid, &scope.Free)
	if err != nil {
		return fmt.Errorf("counting the orders: %w", err)
	}
	scope.OtherDays = all - scope.Unpaid - scope.Free - p.Run.Ours
	scope.OtherCurrency = o.otherCurrency
	p.Run.Orders = scope
	if o.bank.oneCurrency() {
		p.Warning = strings.TrimSuffix(fmt.Sprintf("only %s was compared: statements and %d orders in other currencies were left out; %s", o.bank.mapping.Currency, o.otherCurrency, p.Warning), "; ")
	}
	if int64(p.Run.Standing[dayend.TimeDiffers]) > p.Run.Matched || p.Run.Ours == 0 && scope.OtherDays > 0 {
		p.Warning = strings.TrimPrefix(p.Warning+"; order times were read as "+scope.Zone+", and a wrong zone hides missing payments: check --orders-zone and --time-tolerance", "; ")
	}
	return nil
}

// nameFor links the statements under names that say their day, and has m expect those. names maps them back.
func nameFor(m *channelfile.Mapping, statements []string, day, dir string, names map[string]string) (links []string, err error) {
	for i, path := range statements {
		if path, err = filepath.Abs(path); err != nil {
			return nil, err
		}
		if _, err := os.Stat(path); err != nil {
			return nil, err
		}
		link := filepath.Join(dir, fmt.Sprintf("%s.%d.%s", day, i+1, filepath.Base(path)))
		if err := errors.Join(os.Symlink(path, link), os.Symlink(path+channelfile.SignatureSuffix, link+channelfile.SignatureSuffix)); err != nil {
			return nil, err
		}
		links, names[filepath.Base(link)] = append(links, link), filepath.Base(path)
	}
	m.Name, m.NameDate = `^(?P<day>\d{8})\.(?P<part>\d+)\.`, ""
	return links, m.Check()
}

// label replaces internal keys and file names with those that the user knows.
func (o *orders) label(ctx context.Context, findings []dayend.Finding, names map[string]string) error {
	for i := range findings {
		f := &findings[i]
		var renames []string
		for link, name := range names {
			renames = append(renames, link, name)
		}
		for _, c := range f.CandidateList() {
			label, err := o.labelOf(ctx, c.Key)
			if err != nil {
				return err
			}
			if label != "" && c.Line == 0 {
				renames = append(renames, "payment "+dayend.ShownKey(c.Key), "order "+label)
			}
		}
		rename := strings.NewReplacer(renames...)
		f.Text, f.File = rename.Replace(f.Text), rename.Replace(f.File)
		for k := range f.CandidateList() {
			f.CandidateList()[k].File = rename.Replace(f.CandidateList()[k].File)
		}
		label, err := o.labelOf(ctx, f.Key)
		if err != nil {
			return err
		}
		if _, refund, _ := strings.Cut(f.Key, "/"); label == "" && o.byMerchant && f.OrderNo != "" {
			label = labelFor(f.Merchant, f.OrderNo, refund)
		}
		if label == "" && o.bank != nil { // the mapping's ledger account means nothing here
			label = strings.TrimPrefix(dayend.ShownKey(f.Key), o.bank.mapping.Accounts[0]+" ")
			label = label[:max(0, strings.LastIndexByte(label, ' '))]
		}
		if label != "" {
			f.Key = label
		}
	}
	return nil
}
