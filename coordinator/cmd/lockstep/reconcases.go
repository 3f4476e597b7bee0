package main

import (
	"encoding/json"
	"errors"
	"fmt"

	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
	"github.com/lockstep-tx/lockstep/region/reconcile/dayend"
	"github.com/lockstep-tx/lockstep/region/reconcile/dayend/books"
)

type reconCasesCmd struct {
	reconFlags
	Day    string `help:"List only this day's cases." placeholder:"DAY"`
	All    bool   `help:"Include resolved cases."`
	Output string `help:"table or json (one case per line)." enum:"table,json" default:"table" short:"o"`
}

// Run lists cases.
func (c *reconCasesCmd) Run(e *env) error {
	f := dayend.Filter{Standing: !c.All}
	if c.Day != "" {
		day, err := dayOf(c.Day)
		if err != nil {
			return err
		}
		f.Day = day
	}
	return c.with(e, func(b *dayend.Book) error {
		var list []dayend.Finding
		enc := json.NewEncoder(e.out)
		if err := b.Each(e.ctx, f, func(x dayend.Finding) error {
			if c.Output == "json" {
				return enc.Encode(x)
			}
			list = append(list, x)
			return nil
		}); err != nil || c.Output == "json" {
			return err
		}
		if len(list) == 0 {
			fmt.Fprintln(e.out, "no case is open")
			return nil
		}
		if err := findings(e, list, len(list)); err != nil {
			return err
		}
		next(e.out, "lockstep recon show "+list[0].ID+" "+c.flags())
		return nil
	})
}

type reconShowCmd struct {
	reconFlags
	ID string `arg:"" help:"Id of the case."`
}

// Run shows a case.
func (c *reconShowCmd) Run(e *env) error {
	return c.with(e, func(b *dayend.Book) error {
		f, err := b.Finding(e.ctx, c.ID)
		if err != nil {
			return c.none(err)
		}
		enc := json.NewEncoder(e.out)
		enc.SetIndent("", "  ")
		if err := enc.Encode(f); err != nil || f.Status == dayend.StatusEnded {
			return err
		}
		switch {
		case f.Status == dayend.StatusDue:
			next(e.out, "lockstep recon run --day "+f.Day+" "+c.flags()+"  # retries pending queries and refunds")
		case len(f.CandidateList()) > 0:
			next(e.out, "lockstep recon settle "+f.ID+" --reason TEXT "+c.flags()+"  # if a candidate is the same payment; booking it would charge the buyer twice")
		case dayend.Bookable(f) == nil:
			next(e.out, "lockstep recon book "+f.ID+" --buyer BUYER --item SKU=1 --reason TEXT "+c.flags())
		default:
			next(e.out, "lockstep recon settle "+f.ID+" --reason TEXT "+c.flags())
		}
		return nil
	})
}

func (c *reconFlags) none(err error) error {
	if errors.Is(err, dayend.ErrNoFinding) {
		return &failure{fmt.Errorf("case: %w", err), "lockstep recon cases --all " + c.flags()}
	}
	if errors.Is(err, books.ErrNoAPI) {
		return &failure{err, "lockstep recon cases " + c.flags() + "  # nothing was changed; repeat with --payments URL"}
	}
	var no *dayend.Conflict
	if errors.As(err, &no) {
		return &failure{err, "lockstep recon cases " + c.flags()}
	}
	return err
}

// person says who ends a case, and why.
type person struct {
	ID     string `arg:"" help:"Id of the case."`
	Reason string `help:"Reason, for the audit log." required:"" placeholder:"TEXT"`
	Who    string `help:"Your name, for the audit log. Defaults to the current user."`
	DryRun bool   `help:"Run the checks without changing anything."`
}

type reconBookCmd struct {
	reconFlags
	mappingFlag
	booksFlags
	person
	Buyer    string           `help:"The buyer to charge." placeholder:"ID"`
	Item     map[string]int64 `help:"An item sold, as SKU=QUANTITY." placeholder:"SKU=N"`
	Merchant string           `help:"The order's merchant. Defaults to the one in the statement."`
	OrderNo  string           `help:"The order number. Defaults to the one in the statement."`
}

// Run books a missing order.
func (c *reconBookCmd) Run(e *env) error {
	m, err := c.load(e)
	if err != nil {
		return err
	}
	return c.with(e, func(b *dayend.Book) error {
		ours, done, err := c.ours(e, m)
		if err != nil {
			return err
		}
		defer done()
		f, err := b.Finding(e.ctx, c.ID)
		if err != nil {
			return c.none(err)
		}
		if f.Channel != m.Channel || f.Kind != m.Kind {
			return &failure{fmt.Errorf("--mapping: it describes %s %s, but the case belongs to %s %s", m.Channel, m.Kind, f.Channel, f.Kind), "lockstep recon show " + f.ID + " " + c.flags()}
		}
		if c.DryRun {
			return c.plan(e, b)
		}
		f, err = b.Book(e.ctx, ours, c.ID, dayend.Missing{Merchant: c.Merchant, OrderNo: c.OrderNo, Buyer: c.Buyer, Items: c.Item, Who: whoOr(c.Who), Reason: c.Reason})
		if err != nil {
			return c.none(err)
		}
		fmt.Fprintf(e.out, "%s is %s: %s\n", f.ID, f.Status, shown(f.Outcome))
		if f.Status != dayend.StatusEnded {
			next(e.out, "lockstep recon book "+f.ID+" --buyer BUYER --item SKU=1 --reason TEXT "+c.flags()+"  # repeat until the payment is decided")
		}
		return nil
	})
}

func (c *reconBookCmd) plan(e *env, b *dayend.Book) error {
	f, err := b.MayBook(e.ctx, c.ID, whoOr(c.Who), c.Reason)
	if err == nil && c.Payments == "" {
		err = books.ErrNoAPI
	}
	if err != nil {
		return c.none(err)
	}
	fmt.Fprintf(e.out, "would book order %s of merchant %s: %d %s from %s\n", shown(f.OrderNo), shown(f.Merchant), f.Theirs.Amount, f.Theirs.Currency, shown(c.Buyer))
	return nil
}

type reconSettleCmd struct {
	reconFlags
	person
	Books       string `help:"The payment service's database. Required if the case's refund has started." placeholder:"URL" env:"LOCKSTEP_RECON_BOOKS"`
	BooksLedger string `help:"Database of the buyers' ledger, if it is separate." placeholder:"URL" env:"LOCKSTEP_RECON_BOOKS_LEDGER"`
}

// Run settles a case.
func (c *reconSettleCmd) Run(e *env) error {
	return c.with(e, func(b *dayend.Book) error {
		ours, done, err := c.ours(e, b)
		if err != nil {
			return err
		}
		defer done()
		if c.DryRun {
			f, err := b.MaySettle(e.ctx, ours, c.ID, whoOr(c.Who), c.Reason)
			if err != nil {
				return c.none(err)
			}
			fmt.Fprintf(e.out, "would settle %s, %s, %s: %s\n", f.ID, f.Class, f.Status, shown(f.Text))
			return nil
		}
		f, err := b.Settle(e.ctx, ours, c.ID, whoOr(c.Who), c.Reason)
		if err != nil {
			return c.none(err)
		}
		fmt.Fprintf(e.out, "%s is ended: %s\n", f.ID, shown(f.Outcome))
		return nil
	})
}

// ours is our side where the case needs it, nil where it does not or nobody has named it.
func (c *reconSettleCmd) ours(e *env, b *dayend.Book) (dayend.Ours, func(), error) {
	if begun, err := b.Begun(e.ctx, c.ID); err != nil || !begun || c.Books == "" {
		return nil, func() {}, err
	}
	f, err := b.Finding(e.ctx, c.ID)
	if err != nil {
		return nil, nil, err
	}
	side := booksFlags{Books: c.Books, BooksLedger: c.BooksLedger}
	return side.ours(e, &channelfile.Mapping{Channel: f.Channel, Kind: f.Kind, OnlyChannel: true}) // whose the rest is does not matter here
}
