package main

import (
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"path/filepath"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/auth"
	"github.com/lockstep-tx/lockstep/coordinator/internal/control/recon"
	"github.com/lockstep-tx/lockstep/coordinator/internal/dial"
	"github.com/lockstep-tx/lockstep/participants/ledger"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
	"github.com/lockstep-tx/lockstep/region/format"
	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
	"github.com/lockstep-tx/lockstep/region/reconcile/dayend"
	"github.com/lockstep-tx/lockstep/region/reconcile/dayend/books"
)

type reconCmd struct {
	Compare reconCompareCmd `cmd:"" help:"Compare a statement with your own orders, from CSV or SQL, and write an HTML report. Needs no server and moves no money."`
	Fetch   reconFetchCmd   `cmd:"" help:"Download statements from the channel into the inbox."`
	Load    reconLoadCmd    `cmd:"" help:"Check each statement's signature and control totals, and load it. Loading a file twice changes nothing."`
	Unload  reconUnloadCmd  `cmd:"" help:"Remove a wrongly loaded statement before its day is compared."`
	Amend   reconAmendCmd   `cmd:"" help:"Load a corrected statement for a day that is already compared. Each changed order opens a case."`
	Reject  reconRejectCmd  `cmd:"" help:"Ignore an inbox file that is invalid or superseded."`
	Run     reconRunCmd     `cmd:"" help:"Compare a day, recover missed payment results, and refund payments that the channel provably lacks. Exits with 1 while cases are unresolved."`
	Watch   reconWatchCmd   `cmd:"" help:"Fetch, load and compare each day as soon as its statement is available."`
	Report  reconReportCmd  `cmd:"" help:"Write a day's report as HTML or CSV, or print the audit log."`
	Cases   reconCasesCmd   `cmd:"" help:"List unresolved cases."`
	Show    reconShowCmd    `cmd:"" help:"Show a case with its statement line and candidates."`
	Book    reconBookCmd    `cmd:"" help:"Resolve a case of class short (paid at the channel, missing here) by creating the missing payment."`
	Settle  reconSettleCmd  `cmd:"" help:"Close a case that you have resolved elsewhere. No money moves."`
}

// reconFlags say where reconciliation keeps what it knows.
type reconFlags struct {
	State string `help:"Reconciliation database: postgres://…, mysql://… or sqlite:FILE." required:"" placeholder:"URL" env:"LOCKSTEP_RECON_STATE"`
	Dir   string `help:"Directory for statements and their sorted copies." required:"" type:"path" env:"LOCKSTEP_RECON_DIR"`
}

// book opens the state.
func (c *reconFlags) book(e *env) (*dayend.Book, error) {
	b, err := dayend.Open(e.ctx, c.State, c.Dir)
	if errors.Is(err, format.ErrNewer) || errors.Is(err, format.ErrMarker) {
		return nil, err
	}
	if err != nil {
		return nil, usageError{fmt.Errorf("--state, --dir: %w", err)}
	}
	return b, nil
}

func (c *reconFlags) with(e *env, work func(*dayend.Book) error) error {
	b, err := c.book(e)
	if err != nil {
		return err
	}
	return errors.Join(work(b), b.DB.Close())
}

// flags are the same flags, for a command to paste.
func (c *reconFlags) flags() string {
	if strings.Contains(c.State, "@") { // a password is not printed
		return "--dir " + shellQuote(c.Dir)
	}
	return "--state " + shellQuote(c.State) + " --dir " + shellQuote(c.Dir)
}

// mappingFlag names the mapping file.
type mappingFlag struct {
	Mapping string `help:"Mapping file that describes the channel's statements." required:"" placeholder:"FILE" env:"LOCKSTEP_RECON_MAPPING"`
}

func (c *mappingFlag) read() (*channelfile.Mapping, error) {
	m, err := channelfile.LoadMapping(c.Mapping)
	if err != nil {
		return nil, usageError{err}
	}
	return m, nil
}

// load reads the mapping and prints its warnings.
func (c *mappingFlag) load(e *env) (*channelfile.Mapping, error) {
	m, err := c.read()
	if err != nil {
		return nil, err
	}
	for _, warning := range m.Warnings() {
		fmt.Fprintf(e.err, "warning: %s; nothing is refunded automatically\n", warning)
	}
	return m, nil
}

// booksFlags say where our own side is.
type booksFlags struct {
	Books       string `help:"The payment service's database: postgres://…, mysql://… or sqlite:DIR." required:"" placeholder:"URL" env:"LOCKSTEP_RECON_BOOKS"`
	BooksLedger string `help:"Database of the buyers' ledger, if it is separate." placeholder:"URL" env:"LOCKSTEP_RECON_BOOKS_LEDGER"`
	Payments    string `help:"Base URL of the payment API, used to query, refund and book payments." placeholder:"URL" env:"LOCKSTEP_RECON_PAYMENTS"`

	PaymentsCa   string `help:"CA of the payment service's certificate." placeholder:"FILE" env:"LOCKSTEP_RECON_PAYMENTS_CA"`
	PaymentsCert string `help:"Client certificate for the payment service." placeholder:"FILE" env:"LOCKSTEP_RECON_PAYMENTS_CERT"`
	PaymentsKey  string `help:"Key of --payments-cert." placeholder:"FILE" env:"LOCKSTEP_RECON_PAYMENTS_KEY"`
}

// merchantSide is the database that has the payments: with SQLite, one of the two in a directory.
func merchantSide(books string) string {
	if dir, ok := strings.CutPrefix(books, "sqlite:"); ok {
		return "sqlite:" + filepath.Join(dir, "merchant.db")
	}
	return books
}

// ours opens our side.
func (c *booksFlags) ours(e *env, m *channelfile.Mapping) (dayend.Ours, func(), error) {
	at, buyers := merchantSide(c.Books), c.BooksLedger
	if dir, ok := strings.CutPrefix(c.Books, "sqlite:"); ok && buyers == "" {
		buyers = "sqlite:" + filepath.Join(dir, "buyer.db")
	}
	if buyers == "" {
		buyers = at
	}
	secure, err := auth.Client("--payments-", c.PaymentsCa, c.PaymentsCert, c.PaymentsKey, slog.New(slog.NewTextHandler(e.err, nil)))
	if err != nil {
		return nil, nil, usageError{err}
	}
	transport := http.DefaultTransport.(*http.Transport).Clone()
	transport.TLSClientConfig = secure
	transport.DialContext = dial.Dialer{Timeout: 30 * time.Second}.DialContext
	var opened []*sql.DB
	closeAll := func() {
		for _, db := range opened {
			db.Close()
		}
	}
	open := func(flag, address string) (*sql.DB, sqldb.Dialect, error) {
		db, d, err := sqldb.Open(e.ctx, address)
		if err != nil {
			return nil, d, usageError{fmt.Errorf("--%s: %w", flag, err)}
		}
		opened = append(opened, db)
		return db, d, nil
	}
	db, d, err := open("books", at)
	if err != nil {
		return nil, nil, err
	}
	ldb, ld, err := open("books-ledger", buyers)
	if err != nil {
		closeAll()
		return nil, nil, err
	}
	if err := errors.Join(d.CheckFormat(e.ctx, db, format.Payment, format.Merchant), ledger.CheckFormat(e.ctx, ldb, ld.Dialect, ledger.Options{})); err != nil {
		closeAll()
		return nil, nil, err
	}
	api := &books.Payments{DB: db, Dialect: d, API: c.Payments, Client: &http.Client{Timeout: 40 * time.Second, Transport: transport}}
	o, err := books.Of(m, db, d, ldb, ld, api)
	if err != nil {
		closeAll()
		return nil, nil, usageError{fmt.Errorf("--mapping: %w", err)}
	}
	return o, closeAll, nil
}

// dayOf takes 2026-11-21 and 20261121.
func dayOf(text string) (string, error) {
	day := strings.ReplaceAll(text, "-", "")
	if _, err := time.Parse("20060102", day); err != nil {
		return "", usageError{fmt.Errorf("--day: %q is not a date such as 2026-11-21", text)}
	}
	return day, nil
}

type reconFetchCmd struct {
	reconFlags
	mappingFlag
	Day string `help:"Day to fetch. Defaults to every day that the source lists." placeholder:"DAY"`
}

// Run fetches.
func (c *reconFetchCmd) Run(e *env) error {
	m, err := c.load(e)
	if err != nil {
		return err
	}
	day := ""
	if c.Day != "" {
		if day, err = dayOf(c.Day); err != nil {
			return err
		}
	}
	return c.with(e, func(b *dayend.Book) error {
		names, err := recon.Fetch(e.ctx, b, m, day)
		for _, n := range names {
			fmt.Fprintln(e.out, "fetched", shown(filepath.Join(b.Inbox(m), n)))
		}
		if err != nil {
			return &failure{err, "lockstep recon fetch --mapping " + shellQuote(c.Mapping) + " " + c.flags() + "  # retry when the source is available"}
		}
		if len(names) == 0 {
			fmt.Fprintln(e.out, "nothing new")
			return nil
		}
		next(e.out, "lockstep recon load --mapping "+shellQuote(c.Mapping)+" "+c.flags())
		return nil
	})
}

type reconLoadCmd struct {
	reconFlags
	mappingFlag
	Files  []string `arg:"" optional:"" help:"Statements to load. Defaults to the inbox files that match the mapping." type:"path"`
	Output string   `help:"table or json (one file per line)." enum:"table,json" default:"table" short:"o"`
}

// Run loads.
func (c *reconLoadCmd) Run(e *env) error {
	m, err := c.load(e)
	if err != nil {
		return err
	}
	return c.with(e, func(b *dayend.Book) error {
		files := c.Files
		if len(files) == 0 {
			if files, err = b.Waiting(e.ctx, m); err != nil {
				return err
			}
		}
		loaded, err := recon.Load(e.ctx, b, m, files, func(f *dayend.File) error { return errors.Join(c.print(e, f), warnBadLines(e, b, f)) })
		if err != nil {
			return &failure{err, "lockstep recon load --help  # the file was not loaded; correct the mapping or get a new copy"}
		}
		if loaded == nil {
			fmt.Fprintln(e.out, "nothing to load")
			return nil
		}
		if c.Output == "table" {
			next(e.out, fmt.Sprintf("lockstep recon run --dry-run --day %s --mapping %s %s", loaded.Day, shellQuote(c.Mapping), c.flags()))
		}
		return nil
	})
}

// warnBadLines names the first unreadable line of a file that was just loaded.
func warnBadLines(e *env, b *dayend.Book, f *dayend.File) error {
	if f.Bad == 0 || f.Again {
		return nil
	}
	var first dayend.Finding
	err := b.Each(e.ctx, dayend.Filter{Channel: f.Channel, Kind: f.Kind, Day: f.Day, Standing: true}, func(x dayend.Finding) error {
		if x.Class == dayend.BadLine && x.Part == f.Part && (first.Line == 0 || x.Line < first.Line) {
			first = x
		}
		return nil
	})
	if err == nil {
		fmt.Fprintf(e.err, "warning: %s: unreadable lines: %d; each is a case. The first is line %d: %s\n", shown(f.Name), f.Bad, first.Line, shown(first.Text))
	}
	return err
}

// print reports a loaded file.
func (c *reconLoadCmd) print(e *env, f *dayend.File) error {
	if c.Output == "json" {
		return json.NewEncoder(e.out).Encode(f)
	}
	again := ""
	if f.Again {
		again = ", loaded before: nothing changed"
	}
	_, err := fmt.Fprintf(e.out, "%s: %s %s day %s part %d, %d lines, %d bad, sum %d%s\n", shown(f.Name), f.Channel, f.Kind, f.Day, f.Part, f.Lines, f.Bad, f.Sum, again)
	return err
}

// findings prints findings as a table, at most so many.
func findings(e *env, list []dayend.Finding, most int) error {
	if len(list) == 0 {
		return nil
	}
	w := tabwriter.NewWriter(e.out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "CASE\tDAY\tCLASS\tSTATUS\tREFERENCE\tLINE\tDESCRIPTION")
	for _, f := range list[:min(len(list), most)] {
		line := ""
		if f.Line > 0 {
			line = fmt.Sprintf("%s:%d", f.File, f.Line)
		}
		about := f.Text
		if f.Outcome != "" {
			about += "; " + f.Outcome
		}
		row(w, f.ID, f.Day, f.Class, f.Status, dayend.ShownKey(f.Key), line, cut(about, 160))
	}
	if err := w.Flush(); err != nil {
		return err
	}
	if len(list) > most {
		fmt.Fprintf(e.out, "and %d more\n", len(list)-most)
	}
	return nil
}
