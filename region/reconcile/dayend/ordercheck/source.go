package ordercheck

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
	"github.com/lockstep-tx/lockstep/region/reconcile/dayend"
)

// Source is a team's orders: a file, or a query on a database.
type Source struct {
	File, Database, Query string
	// Columns maps standard column names to the source's own titles.
	Columns map[string]string
	// Statuses adds the source's own words: paid, failed, open or ignore.
	Statuses map[string]string
	// Zone applies to times without an offset, and TimeLayout to times that do not start with the year.
	Zone, TimeLayout string
	// Encoding of the file. Empty means UTF-8.
	Encoding string
	// Sheet selects a worksheet.
	Sheet string
	// Tolerance is how far an order's time may be from the statement's, if that is more than the mapping's straddle.
	Tolerance time.Duration
	// Observe is dayend.Book.Observe.
	Observe func(ours, theirs []dayend.Row)
}

var standardColumns = []string{"order_no", "merchant", "refund_no", "amount", "amount_minor", "currency", "status", "paid_at"}

var standardStatuses = map[string]string{
	"paid": "paid", "success": "paid", "succeeded": "paid", "completed": "paid", "captured": "paid", "settled": "paid",
	"failed": "failed", "refused": "failed", "cancelled": "failed", "canceled": "failed", "expired": "failed",
	"open": "open", "pending": "open", "processing": "open", "unpaid": "open",
}

// mapping describes the orders as a statement, so that both sides get the same tolerance and the same errors.
func (s Source) mapping(amount, currency string) (*channelfile.Mapping, error) {
	for name := range s.Columns {
		if !slices.Contains(standardColumns, name) {
			return nil, fmt.Errorf("--column: %q is not one of %s", name, strings.Join(standardColumns, ", "))
		}
	}
	column := func(name string, optional bool) channelfile.Field {
		return channelfile.Field{Title: cmp.Or(s.Columns[name], name), Optional: optional && s.Columns[name] == ""}
	}
	m := &channelfile.Mapping{
		Channel: "orders", Kind: channelfile.Business, Format: "csv", Totals: "none", Encoding: s.Encoding, Amount: "major", Currency: currency,
		OwnOrders: true, Sheet: s.Sheet,
		Zone: s.Zone, Time: s.TimeLayout, States: maps.Clone(standardStatuses), Name: `^(?P<day>\d{8})$`, Signature: channelfile.Signature{Type: "none"},
		Fields: map[string]channelfile.Field{
			"payment": column("order_no", false), "merchant": column("merchant", true), "refund": column("refund_no", true), "state": column("status", false),
			"amount": column(amount, false), "currency": column("currency", currency != ""), "time": column("paid_at", false),
		},
	}
	if amount == "amount_minor" {
		m.Amount = "minor"
	}
	for word, meaning := range s.Statuses {
		if !slices.Contains([]string{"paid", "failed", "open", "refund", "ignore"}, meaning) {
			return nil, fmt.Errorf("--status: %q is not paid, failed, open, refund or ignore", meaning)
		}
		m.States[strings.ToLower(word)] = meaning
	}
	return m, m.Check()
}

// each reads every order. An unreadable one is an error, because skipping it would report a false difference.
func (s Source) each(ctx context.Context, currency, dir string, each func(*channelfile.Line) error) error {
	if s.Database != "" {
		s.File = filepath.Join(dir, "orders.csv")
		if err := s.export(ctx); err != nil {
			return err
		}
	}
	amounts := []string{"amount_minor", "amount"}
	if s.Columns["amount_minor"] != "" {
		amounts = amounts[:1]
	} else if s.Columns["amount"] != "" {
		amounts = amounts[1:]
	}
	var err error
	for _, amount := range amounts {
		if err = s.read(amount, currency, each); !errors.As(err, new(*channelfile.MissingTitlesError)) {
			return err
		}
	}
	return fmt.Errorf("%w; name your columns with --column, for example --column order_no=TITLE", err)
}

func (s Source) read(amount, currency string, each func(*channelfile.Line) error) (err error) {
	m, err := s.mapping(amount, currency)
	if err != nil {
		return err
	}
	f, err := os.Open(s.File)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	var first error
	_, err = m.Read(f, each, func(b channelfile.Bad) error {
		advice := map[string]string{"state": "; add it with --status WORD=paid, failed, open or ignore", "time": "; give its Go layout with --orders-time"}
		field, _, _ := strings.Cut(b.Why, ":")
		first = fmt.Errorf("line %d: %s%s", b.Number, b.Why, advice[field])
		return first
	})
	if err = cmp.Or(first, err); err != nil && !errors.As(err, new(*channelfile.MissingTitlesError)) {
		return errors.New(ordersWording.Replace(err.Error()))
	}
	return err
}

// ordersWording corrects the reader's messages: the orders have flags instead of a mapping.
var ordersWording = strings.NewReplacer("check the mapping's encoding", "set --orders-encoding, such as windows-1252", "the mapping's time layout", "the layout",
	"name one in the mapping", "name one with --orders-sheet", "the mapping's states", "the known statuses")
