package dayend

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/participants/sqldb"
	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
)

// Grace is how long after the day cut a day can be compared: until then an answer of before the cut may be on its way into
// the books.
const Grace = time.Minute

// Run is the reconciliation of a day.
type Run struct {
	Channel  string           `json:"channel"`
	Kind     channelfile.Kind `json:"kind"`
	Day      string           `json:"day"`
	FromMS   int64            `json:"from_ms"`
	ToMS     int64            `json:"to_ms"`
	Ours     int64            `json:"ours"`
	Theirs   int64            `json:"theirs"`
	Matched  int64            `json:"matched"`
	FromPool int64            `json:"from_pool"`
	ToPool   int64            `json:"to_pool"`
	// Standing are the findings that are not ended, by class.
	Standing map[Class]int `json:"standing"`
	Ended    map[Class]int `json:"ended"`
	// Zone is the channel's time zone. It and Totals are empty if an earlier release compared the day.
	Zone   string  `json:"zone,omitempty"`
	Totals []Total `json:"totals,omitempty"`
	// Files and Orders name the sources in a report. Its caller sets them.
	Files  []string    `json:"-"`
	Orders *OrderScope `json:"-"`
}

// OrderScope describes an export of orders, and counts those that the statement need not list.
type OrderScope struct {
	Source, Zone            string
	OtherDays, Unpaid, Free int64
	// OtherCurrency counts the orders that are not in the currency of the selected bank statement.
	OtherCurrency int64
}

// Differences is how many findings stand.
func (r *Run) Differences() (n int) {
	for _, k := range r.Standing {
		n += k
	}
	return n
}

// NotReadyError says why a day cannot be compared yet.
type NotReadyError struct {
	Field, Text string
	// Stuck: no time ends it, a person must.
	Stuck bool
}

func (e *NotReadyError) Error() string { return e.Field + ": " + e.Text }

// Options of a run.
type Options struct {
	DryRun bool
	// CompareOnly leaves what is due to a later call: what one day lacks may stand in the next one's file.
	CompareOnly bool
	// Straddle stands for the mapping's, of this day alone: so much of it is in the next day's file. 0: the mapping's.
	Straddle time.Duration
	// Max differences, after which the run ends without having changed anything. Defaults to 100,000; where it is left out, a run
	// also ends where so much of ours is long that the file must be a wrong one.
	Max int
	// Held says why nothing is reversed now, beside what the book knows of; "" if nothing is in the way.
	Held string
	// acted is called before each act; tests end the run there.
	acted     func() error
	doubt     bool
	preview   bool
	tolerance time.Duration // see PreviewWithin
}

// Run compares a day and does what follows from it: lost answers are asked for, what is long is reversed. A run that was killed
// is repeated; a day that was compared is not compared again, what is due of it is gone on with. A dry run changes nothing,
// and its Result says what would be found.
func (b *Book) Run(ctx context.Context, m *channelfile.Mapping, ours Ours, day string, o Options) (*Run, *Result, error) {
	at := of{m.Channel, m.Kind, day}
	if o.Max == 0 {
		o.Max, o.doubt = 100_000, true
	}
	done, err := b.run(ctx, at)
	if err != nil {
		return nil, nil, err
	}
	var res *Result
	if done == nil {
		if done, res, err = b.compare(ctx, m, ours, at, o); err != nil {
			return nil, nil, err
		}
		if o.DryRun {
			if err := b.foresee(ctx, res.Findings); err != nil {
				return nil, nil, err
			}
			for _, f := range res.Findings {
				done.count(f)
			}
			return done, res, nil
		}
		if err := b.commit(ctx, done, res); err != nil {
			return nil, nil, err
		}
	}
	if !o.DryRun && !o.CompareOnly {
		err = b.act(ctx, ours, m, o)
	}
	return done, res, errors.Join(err, b.tally(ctx, done))
}

func (r *Run) count(f Finding) {
	if r.Standing == nil {
		r.Standing, r.Ended = map[Class]int{}, map[Class]int{}
	}
	if f.Status == StatusEnded {
		r.Ended[f.Class]++
	} else {
		r.Standing[f.Class]++
	}
}

func (b *Book) tally(ctx context.Context, r *Run) error {
	r.Standing, r.Ended = map[Class]int{}, map[Class]int{}
	return b.Each(ctx, Filter{Channel: r.Channel, Kind: r.Kind, Day: r.Day}, func(f Finding) error { r.count(f); return nil })
}

// RunOf reads a day's run; nil where the day was not compared.
func (b *Book) RunOf(ctx context.Context, channel string, kind channelfile.Kind, day string) (*Run, error) {
	r, err := b.run(ctx, of{channel, kind, day})
	if err == nil && r != nil {
		err = b.tally(ctx, r)
	}
	return r, err
}

// LastRun reads the run of the last day that was compared of a channel's kind; nil where none was.
func (b *Book) LastRun(ctx context.Context, channel string, kind channelfile.Kind) (*Run, error) {
	day, err := b.lastDay(ctx, channel, kind)
	if err != nil || day == "" {
		return nil, err
	}
	return b.RunOf(ctx, channel, kind, day)
}

// lastDay is the last day that was compared of a channel's kind, "" where none was.
func (b *Book) lastDay(ctx context.Context, channel string, kind channelfile.Kind) (string, error) {
	var day sql.NullString
	err := b.DB.QueryRowContext(ctx, b.Dialect.Q("SELECT max(day) FROM recon_run WHERE channel = ? AND kind = ?"), channel, string(kind)).Scan(&day)
	return day.String, err
}

func (b *Book) run(ctx context.Context, at of) (*Run, error) {
	r := &Run{Channel: at.channel, Kind: at.kind, Day: at.day}
	err := b.DB.QueryRowContext(ctx, b.Dialect.Q("SELECT from_ms, to_ms, ours, theirs, matched, from_pool, to_pool, zone_name FROM recon_run WHERE channel = ? AND kind = ? AND day = ?"), at.channel, string(at.kind), at.day).
		Scan(&r.FromMS, &r.ToMS, &r.Ours, &r.Theirs, &r.Matched, &r.FromPool, &r.ToPool, &r.Zone)
	if errors.Is(err, sql.ErrNoRows) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return r, b.readTotals(ctx, r)
}

// period is what a day is compared with.
type period struct {
	files []File
	// before is the day whose end is this one's beginning: the last that was compared, or of the first one the last that had a file.
	before string
	first  bool
}

// period finds what a day is, and refuses one that cannot be compared. It begins where the last one ended: days without a file are
// part of the next that has one.
func (b *Book) period(ctx context.Context, m *channelfile.Mapping, at of) (r *Run, p period, err error) {
	if p.files, err = b.Files(ctx, at.channel, at.kind, at.day); err != nil {
		return nil, p, err
	}
	files := p.files
	if len(files) != m.Parts {
		return nil, p, &NotReadyError{Field: "file", Text: fmt.Sprintf("%d of the %d files of %s are loaded; the comparison requires all of them", len(files), m.Parts, at)}
	}
	if err := b.strays(ctx, m, at); err != nil {
		return nil, p, err
	}
	r = &Run{Channel: at.channel, Kind: at.kind, Day: at.day, ToMS: files[0].CutMS, Zone: m.Zone}
	for _, f := range files {
		if f.CutMS != r.ToMS {
			return nil, p, &NotReadyError{Field: "cut", Text: fmt.Sprintf("the files of %s do not agree when the day ends", at), Stuck: true}
		}
	}
	if left := time.UnixMilli(r.ToMS).Add(Grace).Sub(b.Now()); left > 0 {
		return nil, p, &NotReadyError{Field: "day", Text: fmt.Sprintf("%s ends at %s, %s from now", at, time.UnixMilli(r.ToMS).UTC().Format(time.RFC3339), left.Round(time.Second))}
	}
	prev, err := b.LastRun(ctx, at.channel, at.kind)
	if err != nil {
		return nil, p, err
	}
	if p.first = prev == nil; p.first {
		if p.before, err = m.DayBefore(at.day); err != nil {
			return nil, p, err
		}
		cut, err := m.CutOf(p.before)
		if err != nil {
			return nil, p, err
		}
		r.FromMS = cut.UnixMilli()
	} else {
		next, err := b.dayAfter(ctx, m, prev.Day)
		if err != nil {
			return nil, p, err
		}
		if next != at.day {
			return nil, p, &NotReadyError{Field: "day", Text: fmt.Sprintf("days are compared in order: the last was %s, so the next is %s, not %s", prev.Day, next, at.day), Stuck: true}
		}
		p.before, r.FromMS = prev.Day, prev.ToMS
	}
	if r.ToMS <= r.FromMS {
		return nil, p, &NotReadyError{Field: "cut", Stuck: true, Text: fmt.Sprintf("%s ends at %s, but the previous day ended at %s, so one file has a wrong cutoff. Remove this one with lockstep recon unload and ask the channel for a correct file",
			at, time.UnixMilli(r.ToMS).UTC().Format(time.RFC3339), time.UnixMilli(r.FromMS).UTC().Format(time.RFC3339))}
	}
	if m.OnlyChannel {
		if err := b.alone(ctx, at, p.before); err != nil {
			return nil, p, err
		}
	}
	if at.kind == channelfile.Funds {
		err = b.businessFirst(ctx, at, p.before, time.UnixMilli(r.ToMS))
	}
	return r, p, err
}

// alone refuses a day of a channel that is said to be the only one while another one has files: what names no channel may be the
// other's, and would be reversed.
func (b *Book) alone(ctx context.Context, at of, since string) error {
	var other string
	err := b.DB.QueryRowContext(ctx, b.Dialect.Q("SELECT channel FROM recon_file WHERE channel <> ? AND day >= ? LIMIT 1"), at.channel, since).Scan(&other)
	if errors.Is(err, sql.ErrNoRows) {
		return nil
	}
	if err != nil {
		return err
	}
	return &NotReadyError{Field: "only_channel", Stuck: true, Text: fmt.Sprintf("the mapping says that %s is the only channel, but statements of %s are loaded; remove only_channel from both mappings and set each payment's channel", at.channel, other)}
}

// businessFirst refuses a day of sums before the orders of the same channel and day are compared: their suspense pool explains by
// what the sums differ, and a day is compared once. A day's orders that were not even loaded are waited for until the next cut.
func (b *Book) businessFirst(ctx context.Context, at of, before string, cut time.Time) error {
	var compared, loaded, used int
	kind := string(channelfile.Business)
	err := b.DB.QueryRowContext(ctx, b.Dialect.Q(`SELECT (SELECT count(*) FROM recon_run WHERE channel = ? AND kind = ? AND day = ?), (SELECT count(*) FROM recon_file WHERE channel = ? AND kind = ? AND day = ?),
		(SELECT count(*) FROM recon_run WHERE channel = ? AND kind = ? AND day >= ? AND day < ?)`), at.channel, kind, at.day, at.channel, kind, at.day, at.channel, kind, before, at.day).Scan(&compared, &loaded, &used)
	if err != nil || compared > 0 || loaded == 0 && (used == 0 || b.Now().Sub(cut) > 24*time.Hour) {
		return err
	}
	return &NotReadyError{Field: "business", Text: fmt.Sprintf("%s %s %s is not compared yet; run it first, because orders near the cutoff explain differences in the totals", at.channel, kind, at.day)}
}

// compare reads both sides and joins them. It writes nothing but its own temporary file.
func (b *Book) compare(ctx context.Context, m *channelfile.Mapping, ours Ours, at of, o Options) (*Run, *Result, error) {
	r, p, err := b.period(ctx, m, at)
	if err != nil {
		return nil, nil, err
	}
	pool, err := b.pool(ctx, at, o.Max)
	if err != nil {
		return nil, nil, err
	}
	work := filepath.Join(b.Dir, "work", strings.Join([]string{at.channel, string(at.kind), at.day, fmt.Sprint(os.Getpid())}, "-"))
	defer os.Remove(work)
	if err := b.sortOurs(ctx, ours, r, work); err != nil {
		return nil, nil, err
	}
	var closers []*os.File
	defer func() {
		for _, f := range closers {
			f.Close()
		}
	}()
	open := func(side string, paths ...string) (*merge, error) {
		sources := []source{&inMemory{pool[side]}}
		for _, path := range paths {
			f, runs, err := openSorted(path)
			if err != nil {
				return nil, err
			}
			closers = append(closers, f)
			sources = append(sources, runs...)
		}
		return newMerge(sources...)
	}
	var paths, digests []string
	for _, f := range p.files {
		paths, digests = append(paths, b.sortedPath(f.Digest)), append(digests, f.Digest)
	}
	theirs, err := open("theirs", paths...)
	if errors.Is(err, os.ErrNotExist) {
		err = &NotReadyError{Field: "file", Text: fmt.Sprintf("the sorted lines of %s are not in this directory (%v): load its files again here, each by its name", at, err), Stuck: true}
	}
	if err != nil {
		return nil, nil, err
	}
	mine, err := open("ours", work)
	if err != nil {
		return nil, nil, err
	}
	res := &Result{digests: digests}
	c := comparer{of: at, from: r.FromMS, to: r.ToMS, straddle: cmp.Or(o.Straddle, m.Straddle).Milliseconds(), refundWithin: m.RefundWithin.Milliseconds(), first: p.first, max: o.Max, res: res, side: ours, book: b, unseen: int64(m.LongsMax), statesCut: m.Says("cut"), bank: m.Format == "camt053",
		preview: o.preview, tolerance: o.tolerance.Milliseconds()}
	switch at.kind {
	case channelfile.Funds:
		c.counted = m.Has("count")
		c.straddled, err = b.straddled(ctx, at, p.before, r, ours, res)
	case channelfile.Bill:
		c.reversed, err = b.reversedKeys(ctx, at)
	}
	if err != nil {
		return nil, nil, err
	}
	if err := c.join(ctx, theirs, mine); err != nil {
		return nil, nil, err
	}
	if err := c.settle(ctx); err != nil {
		return nil, nil, err
	}
	if err := b.pairs(ctx, &c, ours); err != nil {
		return nil, nil, err
	}
	if o.preview {
		err = c.finishPreview(m)
	} else {
		err = c.begun(ctx, m, o.doubt)
	}
	if err != nil {
		return nil, nil, err
	}
	if o.doubt {
		if err := b.doubt(ctx, &c, m); err != nil {
			return nil, nil, err
		}
	}
	if err := b.locate(ctx, m, at, p.files, res.Findings); err != nil {
		return nil, nil, err
	}
	if !o.preview {
		c.holdUnproven(m, !o.doubt)
	}
	if err := b.linkCandidates(ctx, &c); err != nil {
		return nil, nil, err
	}
	nobodys, err := b.uncompared(ctx, at, r, ours)
	if err != nil {
		return nil, nil, err
	}
	res.Findings = append(res.Findings, nobodys...)
	if err := b.balances(ctx, at, &p, res, c.totals.list()); err != nil {
		return nil, nil, err
	}
	r.Ours, r.Theirs, r.Matched, r.FromPool, r.ToPool = res.Ours, res.Theirs, res.Matched, res.FromPool, res.ToPool
	r.Totals = c.totals.list()
	return r, res, nil
}

func (b *Book) sortOurs(ctx context.Context, ours Ours, r *Run, path string) error {
	s, err := newSorter(path)
	if err != nil {
		return err
	}
	if err := ours.Each(ctx, r.FromMS, r.ToMS, s.add); err != nil {
		s.abandon()
		return fmt.Errorf("read our side: %w", err)
	}
	return s.finish()
}

// commit writes down what a comparison came to, in one transaction: the day is compared then, and what is due is owed.
func (b *Book) commit(ctx context.Context, r *Run, res *Result) error {
	at := of{r.Channel, r.Kind, r.Day}
	awaiting, err := b.awaiting(ctx, r)
	if err != nil {
		return err
	}
	return sqldb.InTx(ctx, b.DB, func(tx *sql.Tx) error {
		now := b.Now().UnixMilli()
		fresh, err := b.inserted(ctx, tx, "INTO recon_run (channel, kind, day, from_ms, to_ms, ours, theirs, matched, from_pool, to_pool, compared_ms, zone_name) VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)",
			r.Channel, string(r.Kind), r.Day, r.FromMS, r.ToMS, r.Ours, r.Theirs, r.Matched, r.FromPool, r.ToPool, now, r.Zone)
		if err != nil || !fresh {
			return err // another process has compared it meanwhile
		}
		if err := b.still(ctx, tx, at, res.digests); err != nil {
			return err
		}
		if err := b.putTotals(ctx, tx, r); err != nil {
			return err
		}
		for i := range res.Findings {
			if err := b.put(ctx, tx, &res.Findings[i], now); err != nil {
				return err
			}
		}
		if err := b.came(ctx, tx, awaiting, r); err != nil {
			return err
		}
		for _, x := range res.leave {
			if _, err := tx.ExecContext(ctx, b.Dialect.Q("UPDATE recon_pool SET left_day = ? WHERE id = ?"), cmp.Or(x.day, r.Day), x.id); err != nil {
				return err
			}
		}
		for _, p := range res.enter {
			if err := b.suspend(ctx, tx, at, p); err != nil {
				return err
			}
		}
		for i := range res.crossed {
			if err := b.suspend(ctx, tx, at, &res.crossed[i]); err != nil {
				return err
			}
		}
		return b.audit(ctx, tx, "lockstep recon", "compare", fmt.Sprintf("%s: %d ours, %d theirs, %d matched, %d findings", at, r.Ours, r.Theirs, r.Matched, len(res.Findings)))
	})
}
