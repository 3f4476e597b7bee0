package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/region/atomicfile"
	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
	"github.com/lockstep-tx/lockstep/region/reconcile/dayend"
	"github.com/lockstep-tx/lockstep/region/reconcile/dayend/books"
	dayreport "github.com/lockstep-tx/lockstep/region/reconcile/dayend/report"
)

// reconDay is what a run needs beside the day.
type reconDay struct {
	reconFlags
	mappingFlag
	booksFlags
	Metrics string `help:"File to write metrics to, for a textfile collector." type:"path" placeholder:"FILE"`

	held string // why the watch has nothing reversed now
}

type reconRunCmd struct {
	reconDay
	Day            string        `help:"The statement's day, such as 2026-11-20." required:"" placeholder:"DAY"`
	DryRun         bool          `help:"Show the result without changing anything."`
	MaxDifferences int           `help:"Stop without changes above this many differences (default 100000). Setting it also lifts the limit on automatic refunds, so confirm the statement with the channel first." placeholder:"N"`
	Straddle       time.Duration `help:"For this day only, let unmatched payments this close to the cutoff wait for the next statement. Defaults to the mapping's straddle." placeholder:"24h"`
	Output         string        `help:"table or json (the run, then one case per line)." enum:"table,json" default:"table" short:"o"`
}

// Run reconciles a day.
func (c *reconRunCmd) Run(e *env) error {
	day, err := dayOf(c.Day)
	if err != nil {
		return err
	}
	if c.MaxDifferences < 0 {
		return usageError{errors.New("--max-differences: it must be at least 1")}
	}
	m, err := c.load(e)
	if err != nil {
		return err
	}
	return c.with(e, func(b *dayend.Book) error { return c.run(e, b, m, day) })
}

func (c *reconRunCmd) run(e *env, b *dayend.Book, m *channelfile.Mapping, day string) error {
	ours, done, err := c.ours(e, m)
	if err != nil {
		return err
	}
	defer done()
	r, res, acted := b.Run(e.ctx, m, ours, day, dayend.Options{DryRun: c.DryRun, Max: c.MaxDifferences, Straddle: c.Straddle, Held: c.held})
	again := c.again(day, acted)
	if acted != nil {
		retry := again
		if c.DryRun && strings.HasPrefix(again, "lockstep recon run") && !strings.Contains(again, " --dry-run") {
			retry += " --dry-run"
		}
		acted = &failure{acted, retry}
	}
	if r == nil {
		return acted
	}
	// The day is compared: what it showed is told and counted even where what follows from it could not be done.
	return errors.Join(acted, c.tell(e, b, m, r, res, again))
}

// again is the command that goes on after a run of a day, which may have failed.
func (c *reconDay) again(day string, failed error) string {
	again := fmt.Sprintf("lockstep recon run --day %s --mapping %s %s", day, shellQuote(c.Mapping), c.flags())
	var not *dayend.NotReadyError
	if errors.As(failed, &not) && not.Field == "file" {
		again = "lockstep recon load --mapping " + shellQuote(c.Mapping) + " " + c.flags()
	}
	if not != nil && not.Field == dayend.FieldLong {
		again += " --dry-run --max-differences 100000"
	}
	if errors.Is(failed, books.ErrNoAPI) {
		again += " --payments URL"
	}
	return again
}

// tell prints a compared day and gives the verdict on it.
func (c *reconRunCmd) tell(e *env, b *dayend.Book, m *channelfile.Mapping, r *dayend.Run, res *dayend.Result, again string) error {
	var list []dayend.Finding
	if c.DryRun && res != nil {
		list = res.Findings
	}
	if err := b.Each(e.ctx, dayend.Filter{Channel: m.Channel, Kind: m.Kind, Day: r.Day}, func(f dayend.Finding) error {
		if !c.DryRun || res == nil || f.Class == dayend.BadLine {
			list = append(list, f)
		}
		if c.DryRun && f.Class == dayend.BadLine && res != nil {
			r.Standing = counted(r.Standing, f)
		}
		return nil
	}); err != nil {
		return err
	}
	if m.Kind == channelfile.Business && m.Query == nil && m.Refunds == "" && len(m.Warnings()) == 0 && c.Output == "table" {
		fmt.Fprintln(e.err, "warning: the mapping has no query, so a payment that a statement omits is refunded without asking the channel; set query or refunds")
	}
	if err := c.print(e, r, list); err != nil {
		return err
	}
	return c.verdict(e, b, m, r, again)
}

func counted(n map[dayend.Class]int, f dayend.Finding) map[dayend.Class]int {
	if n == nil {
		n = map[dayend.Class]int{}
	}
	if f.Status != dayend.StatusEnded {
		n[f.Class]++
	}
	return n
}

func (c *reconRunCmd) print(e *env, r *dayend.Run, list []dayend.Finding) error {
	if c.Output == "json" {
		enc := json.NewEncoder(e.out)
		err := enc.Encode(r)
		for i := range list {
			err = errors.Join(err, enc.Encode(&list[i]))
		}
		return err
	}
	if err := findings(e, list, 50); err != nil {
		return err
	}
	fmt.Fprintf(e.out, "%s %s day %s, %s to %s: %d ours, %d theirs, %d matched; %d left the suspense pool, %d entered it\n", r.Channel, r.Kind, r.Day,
		time.UnixMilli(r.FromMS).UTC().Format(time.RFC3339), time.UnixMilli(r.ToMS).UTC().Format(time.RFC3339), r.Ours, r.Theirs, r.Matched, r.FromPool, r.ToPool)
	return nil
}

// verdict writes the metrics, and fails while differences stand.
func (c *reconRunCmd) verdict(e *env, b *dayend.Book, m *channelfile.Mapping, r *dayend.Run, again string) error {
	if c.Metrics != "" && !c.DryRun {
		if err := writeMetrics(e.ctx, c.Metrics, b, r); err != nil {
			return err
		}
	}
	held, err := b.HeldOf(e.ctx, m)
	if err != nil {
		return err
	}
	if held = cmp.Or(held, c.held); held != "" && c.Output == "table" {
		fmt.Fprintln(e.out, "HELD:", held)
	}
	n := r.Differences()
	switch {
	case n == 0 && c.Output == "table" && !c.DryRun:
		fmt.Fprintln(e.out, "no unresolved differences")
		next(e.out, fmt.Sprintf("lockstep recon report --channel %s --kind %s --day %s --html report.html %s", r.Channel, r.Kind, r.Day, c.flags()))
		return nil
	case n == 0:
		return nil
	case c.DryRun:
		return &failure{fmt.Errorf("unresolved differences: %d; this dry run changed nothing", n), again}
	}
	return &failure{fmt.Errorf("unresolved differences: %d", n), "lockstep recon cases " + c.flags()}
}

// writeMetrics makes the file appear whole, as a collector wants it.
func writeMetrics(ctx context.Context, path string, book *dayend.Book, r *dayend.Run) error {
	standing, due, err := book.Standing(ctx, r.Channel, r.Kind)
	if err != nil {
		return err
	}
	classes := map[dayend.Class]int{dayend.Long: 0, dayend.Short: 0, dayend.AmountDiffers: 0}
	maps.Copy(classes, standing)
	label := fmt.Sprintf("channel=%q,kind=%q", r.Channel, r.Kind)
	var b strings.Builder
	gauge := func(name, help string) { fmt.Fprintf(&b, "# HELP %s %s\n# TYPE %s gauge\n", name, help, name) }
	gauge("lockstep_recon_differences", "Unresolved cases of all days, by class.")
	for _, c := range slices.Sorted(maps.Keys(classes)) {
		fmt.Fprintf(&b, "lockstep_recon_differences{%s,class=%q} %d\n", label, c, classes[c])
	}
	gauge("lockstep_recon_due", "Cases that await an automatic query or refund.")
	fmt.Fprintf(&b, "lockstep_recon_due{%s} %d\n", label, due)
	gauge("lockstep_recon_matched", "Matched records of the last compared day.")
	fmt.Fprintf(&b, "lockstep_recon_matched{%s} %d\n", label, r.Matched)
	gauge("lockstep_recon_day_cut_seconds", "Cutoff of the last compared day, in Unix seconds.")
	fmt.Fprintf(&b, "lockstep_recon_day_cut_seconds{%s} %d\n", label, r.ToMS/1000)
	return atomicfile.Write(path, 0o644, func(w io.Writer) error { _, err := io.WriteString(w, b.String()); return err })
}

type reconReportCmd struct {
	reconFlags
	Channel string `help:"Name of the channel, as in its mapping file." placeholder:"NAME"`
	Kind    string `help:"Kind of statement: business, funds or bill." enum:"business,funds,bill" default:"business"`
	Day     string `help:"The day." placeholder:"DAY"`
	HTML    string `help:"Write the HTML report to this file." name:"html" type:"path" placeholder:"FILE"`
	CSV     string `help:"Write the CSV report to this file." name:"csv" type:"path" placeholder:"FILE"`
	Audit   bool   `help:"Print the audit log and verify its hash chain."`
}

// Run writes reports.
func (c *reconReportCmd) Run(e *env) error {
	if c.Audit {
		return c.with(e, func(b *dayend.Book) error { return audit(e, b) })
	}
	day, err := dayOf(c.Day)
	if err != nil {
		return err
	}
	if c.HTML == "" && c.CSV == "" {
		return usageError{errors.New("give --html FILE, --csv FILE or both")}
	}
	return c.with(e, func(b *dayend.Book) error {
		kind := channelfile.Kind(c.Kind)
		r, err := b.RunOf(e.ctx, c.Channel, kind, day)
		if err != nil {
			return err
		}
		if r == nil {
			return &failure{fmt.Errorf("--day: %s %s of channel %q was not compared", c.Kind, day, c.Channel), "lockstep recon run --day " + day + " " + c.flags()}
		}
		return c.write(e, b, r)
	})
}

func (c *reconReportCmd) write(e *env, b *dayend.Book, r *dayend.Run) error {
	all := func(each func(dayend.Finding) error) error {
		return b.Each(e.ctx, dayend.Filter{Channel: r.Channel, Kind: r.Kind, Day: r.Day}, each)
	}
	held, err := b.Held(e.ctx, r.Channel, r.Kind)
	if err != nil {
		return err
	}
	files, err := b.Files(e.ctx, r.Channel, r.Kind, r.Day)
	if err != nil {
		return err
	}
	for _, f := range files {
		r.Files = append(r.Files, f.Name)
	}
	if c.HTML != "" {
		if err := atomicfile.Write(c.HTML, 0o644, func(w io.Writer) error { return dayreport.HTML(w, r, held, all) }); err != nil {
			return err
		}
		fmt.Fprintln(e.out, "wrote", shown(c.HTML))
	}
	if c.CSV != "" {
		if err := atomicfile.Write(c.CSV, 0o644, func(w io.Writer) error { return dayreport.CSV(w, all) }); err != nil {
			return err
		}
		fmt.Fprintln(e.out, "wrote", shown(c.CSV))
	}
	return nil
}

func audit(e *env, b *dayend.Book) error {
	lines, broken, err := b.Audit(e.ctx)
	if err != nil {
		return err
	}
	for _, l := range lines {
		row(e.out, l.Seq, time.UnixMilli(l.AtMS).UTC().Format(time.RFC3339), l.Who, l.Act, l.Text)
	}
	if broken != 0 {
		return &failure{fmt.Errorf("line %d of the audit log was altered: the hash chain breaks there", broken), "lockstep recon report --audit  # compare it with a backup"}
	}
	return nil
}
