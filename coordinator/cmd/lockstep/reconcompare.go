package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/region/atomicfile"
	"github.com/lockstep-tx/lockstep/region/reconcile/dayend"
	"github.com/lockstep-tx/lockstep/region/reconcile/dayend/ordercheck"
	dayreport "github.com/lockstep-tx/lockstep/region/reconcile/dayend/report"
)

type reconCompareCmd struct {
	mappingFlag
	Statement      []string          `arg:"" help:"The channel's or bank's statement for one day. List every part if it has several." type:"path"`
	Orders         string            `help:"Your orders as CSV or xlsx, with the columns order_no, amount or amount_minor, currency, status and paid_at. merchant and refund_no are optional." type:"path" placeholder:"FILE"`
	OrdersDB       string            `name:"orders-db" help:"Database that holds your orders: postgres://…, mysql://… or sqlite:FILE." placeholder:"URL" env:"LOCKSTEP_RECON_ORDERS_DB"`
	Query          string            `help:"SELECT statement that returns the columns listed under --orders. It runs in a read-only transaction." placeholder:"SQL"`
	Column         map[string]string `help:"Your title for a column, such as order_no=Reference. Repeat as needed." placeholder:"NAME=TITLE" mapsep:"none"`
	Status         map[string]string `help:"Meaning of one of your statuses: paid, failed, open or ignore. Repeat as needed." placeholder:"WORD=MEANING" mapsep:"none"`
	OrdersZone     string            `help:"Time zone of order times that have no offset." default:"UTC" placeholder:"ZONE"`
	OrdersTime     string            `help:"Go layout of order times that do not start with the year, such as '02.01.2006 15:04'." placeholder:"LAYOUT"`
	OrdersEncoding string            `help:"Encoding of the orders file, if it is not Unicode." placeholder:"NAME"`
	OrdersSheet    string            `help:"Worksheet with the orders, if the workbook has several." placeholder:"NAME"`
	TimeTolerance  time.Duration     `help:"Let an order's time differ from the statement's by this much, if that is more than the mapping's straddle." placeholder:"2h"`
	Day            string            `help:"The statement's day. Defaults to the day in its name." placeholder:"DAY"`
	Partial        bool              `help:"Accept the statement of a day that has not ended."`
	HTML           string            `name:"html" help:"Write the HTML report to this file." default:"report.html" type:"path" placeholder:"FILE"`
	CSV            string            `name:"csv" help:"Also write the differences to this CSV file." type:"path" placeholder:"FILE"`
}

// Run compares a statement with the user's own orders and writes a report.
func (c *reconCompareCmd) Run(e *env) error {
	source := ordercheck.Source{File: c.Orders, Columns: c.Column, Statuses: c.Status, Zone: c.OrdersZone, TimeLayout: c.OrdersTime, Encoding: c.OrdersEncoding,
		Sheet: c.OrdersSheet, Tolerance: c.TimeTolerance}
	switch {
	case c.TimeTolerance < 0:
		return usageError{errors.New("--time-tolerance: it must not be negative")}
	case c.Orders != "" && c.Query == "":
	case c.Orders == "" && c.Query != "" && c.OrdersDB != "":
		source.Database, source.Query = c.OrdersDB, c.Query
	default:
		return usageError{errors.New("give either --orders FILE, or --orders-db URL with --query SQL")}
	}
	if err := c.checkOutputs(); err != nil {
		return usageError{err}
	}
	m, err := c.read()
	if err != nil {
		return err
	}
	day := ""
	if c.Day != "" {
		if day, err = dayOf(c.Day); err != nil {
			return err
		}
	}
	p, err := ordercheck.Compare(e.ctx, m, c.Statement, day, c.Partial, source)
	if err != nil {
		return &failure{err, "lockstep recon compare --help  # no report was written"}
	}
	if p.Warning != "" {
		if _, err := fmt.Fprintln(e.err, "warning:", shown(p.Warning)); err != nil {
			return err
		}
	}
	if err := findings(e, p.Findings, 20); err != nil {
		return err
	}
	_, err = fmt.Fprintf(e.out, "%s day %s: %d paid orders, %d statement lines, %d matched; order times without an offset were read as %s\n",
		p.Run.Channel, p.Run.Day, p.Run.Ours, p.Run.Theirs, p.Run.Matched, c.OrdersZone)
	if err == nil && p.OtherDays > 0 {
		_, err = fmt.Fprintf(e.out, "paid orders outside this day, which the statement need not list: %d; check --orders-zone if that is unexpected\n", p.OtherDays)
	}
	if err := errors.Join(err, c.write(e, p.Preview)); err != nil {
		return err
	}
	if n := len(p.Findings); n > 0 {
		return &failure{fmt.Errorf("unresolved differences: %d; no money was moved", n), "open " + shellQuote(c.HTML)}
	}
	return nil
}

// checkOutputs keeps a report from replacing an input.
func (c *reconCompareCmd) checkOutputs() error {
	for _, output := range []string{c.HTML, c.CSV} {
		out, err := os.Stat(output)
		if err == nil && slices.ContainsFunc(append([]string{c.Orders, c.Mapping}, c.Statement...), func(input string) bool {
			in, err := os.Stat(input)
			return err == nil && os.SameFile(in, out)
		}) {
			return fmt.Errorf("the report would overwrite the input %s; choose another name", output)
		}
	}
	return nil
}

func (c *reconCompareCmd) write(e *env, p *dayend.Preview) error {
	all := func(each func(dayend.Finding) error) error {
		for _, f := range p.Findings {
			if err := each(f); err != nil {
				return err
			}
		}
		return nil
	}
	if err := atomicfile.Write(c.HTML, 0o644, func(w io.Writer) error { return dayreport.HTML(w, p.Run, p.Warning, all) }); err != nil {
		return fmt.Errorf("--html: %w", err)
	}
	if _, err := fmt.Fprintln(e.out, "wrote", shown(c.HTML)); err != nil || c.CSV == "" {
		return err
	}
	if err := atomicfile.Write(c.CSV, 0o644, func(w io.Writer) error { return dayreport.CSV(w, all) }); err != nil {
		return fmt.Errorf("--csv: %w", err)
	}
	_, err := fmt.Fprintln(e.out, "wrote", shown(c.CSV))
	return err
}
