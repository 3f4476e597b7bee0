// Package ordercheck compares a channel's statement with a team's own orders and only reports the result.
// It needs no server, keeps no state and never writes to the orders.
package ordercheck

import (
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
	if mapping.Kind != channelfile.Business {
		return nil, fmt.Errorf("orders are compared with a mapping of the kind business, but this one is %s", mapping.Kind)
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
	ours := &orders{db: book.DB, byMerchant: !mapping.Has("payment")}
	if err := ours.load(ctx, source, mapping.Currency, dir); err != nil {
		return nil, fmt.Errorf("orders: %w", err)
	}
	m := *mapping
	if !ours.byMerchant && !m.Has("payment") { // the orders name no merchant, so the order number alone is the key
		m.Fields = maps.Clone(m.Fields)
		m.Fields["payment"] = m.Fields["order_no"]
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
	preview, err := book.Preview(ctx, &m, ours, day)
	if err != nil {
		return nil, err
	}
	if time.Now().Before(end) {
		preview.Warning = strings.TrimSuffix("the day ends at "+end.UTC().Format(time.RFC3339)+", so compare it again after that; "+preview.Warning, "; ")
	}
	var paid int64
	if err := book.DB.QueryRowContext(ctx, "SELECT count(*) FROM own_order WHERE state = ?", int(channelfile.Paid)).Scan(&paid); err != nil {
		return nil, err
	}
	return &Result{preview, paid - int64(preview.Run.Ours)}, ours.label(ctx, preview.Findings, names)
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
				renames = append(renames, "payment "+c.Key, "order "+label)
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
		if label != "" {
			f.Key = label
		}
	}
	return nil
}
