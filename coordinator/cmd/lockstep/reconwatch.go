package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
	"github.com/lockstep-tx/lockstep/region/reconcile/dayend"
)

type reconWatchCmd struct {
	reconDay
	Every time.Duration `help:"How often to look." default:"10m"`
	First string        `help:"The first day, where none was compared yet. Defaults to the first that has a file; an HTTP source, which lists nothing, needs it." placeholder:"DAY"`
	Once  bool          `help:"Look once."`
}

// Run fetches, loads and compares until the context ends. What fails is said and tried again.
func (c *reconWatchCmd) Run(e *env) error {
	m, err := c.load()
	if err != nil {
		return err
	}
	if c.Every < time.Second {
		return usageError{errors.New("--every: at least 1s belongs there")}
	}
	return c.with(e, func(b *dayend.Book) error {
		for {
			err := c.look(e, b, m)
			if c.Once {
				return err
			}
			if err != nil {
				fmt.Fprintln(e.err, "lockstep recon watch:", shown(err.Error()))
			}
			select {
			case <-e.ctx.Done():
				return nil
			case <-time.After(c.Every):
			}
			if now, err := c.load(); err == nil { // what was put right holds for the next look
				m = now
			} else {
				fmt.Fprintln(e.err, "lockstep recon watch: the mapping that was read before stays:", shown(err.Error()))
			}
		}
	})
}

// look fetches what is there, loads it and compares every day that can be compared, in their order; only then it does what is due of them:
// what one day lacks may stand in the next one's file. What is due of earlier days is gone on with also where no day has come: the next one may
// be a day away, and what failed is owed now.
func (c *reconWatchCmd) look(e *env, b *dayend.Book, m *channelfile.Mapping) error {
	first := ""
	if c.First != "" {
		var err error
		if first, err = dayOf(c.First); err != nil {
			return err
		}
	}
	var compared []string
	var failed error
	for more := true; more; {
		days, err := c.round(e, b, m, first)
		if compared = append(compared, days...); failed == nil || err != nil && err.Error() != failed.Error() { // else it is the same once more
			failed = errors.Join(failed, err)
		}
		more = len(days) > 0 && e.ctx.Err() == nil // the files of the days after it are to be fetched
	}
	if len(compared) == 0 {
		return errors.Join(failed, c.owed(e, b, m, first))
	}
	for _, day := range compared {
		run := reconRunCmd{reconDay: c.reconDay, Day: day, Output: "table"}
		failed = errors.Join(failed, run.run(e, b, m, day))
	}
	return failed
}

// round fetches and loads the files that are awaited, and compares the days that can be. first is the day to begin with.
func (c *reconWatchCmd) round(e *env, b *dayend.Book, m *channelfile.Mapping, first string) (compared []string, err error) {
	days, err := b.Awaited(e.ctx, m)
	if err != nil {
		return nil, err
	}
	last, err := b.LastRun(e.ctx, m.Channel, m.Kind)
	if err != nil {
		return nil, err
	}
	if last != nil {
		first = ""
	}
	if first != "" || len(days) == 0 {
		days = []string{first} // "": every day there is
	}
	after := ""
	if last != nil {
		after = last.Day
	}
	failed, err := inTurn(days, func(day string) error { _, err := fetch(e.ctx, b, m, day); return err })
	c.held = ""
	for _, day := range failed {
		if day > after && ended(b, m, day) {
			c.held = "the file of day " + day + " could not be fetched, and may have what is missed: nothing is reversed until the source gives it, or says that there is none (404 over HTTP)"
		}
	}
	files, werr := b.Waiting(e.ctx, m)
	if werr != nil {
		return nil, errors.Join(err, werr)
	}
	load := reconLoadCmd{Output: "table"}
	_, lerr := load.each(e, b, m, files)
	day := first
	if day == "" {
		if day, werr = b.NextDay(e.ctx, m); werr != nil {
			return nil, errors.Join(err, lerr, werr)
		}
	}
	compared, cerr := c.compare(e, b, m, day)
	return compared, errors.Join(err, lerr, cerr)
}

// inTurn fetches days one after the other, and says which could not be. A source that hangs, which ends after an hour, would do so for each: the
// days after that one are not asked for.
func inTurn(days []string, fetch func(day string) error) (failed []string, err error) {
	for i, day := range days {
		ferr := fetch(day)
		err = errors.Join(err, ferr)
		if errors.Is(ferr, context.DeadlineExceeded) {
			return append(failed, days[i:]...), err
		}
		if ferr != nil {
			failed = append(failed, day)
		}
	}
	return failed, err
}

// ended says whether a day has: before that it has no file.
func ended(b *dayend.Book, m *channelfile.Mapping, day string) bool {
	cut, err := m.CutOf(day)
	return err == nil && !b.Now().Before(cut)
}

// compare compares the days from day on whose time has come.
func (c *reconWatchCmd) compare(e *env, b *dayend.Book, m *channelfile.Mapping, day string) (compared []string, err error) {
	if day == "" {
		return nil, nil
	}
	ours, done, err := c.ours(e, m)
	if err != nil {
		return nil, err
	}
	defer done()
	for e.ctx.Err() == nil {
		_, _, err := b.Run(e.ctx, m, ours, day, dayend.Options{CompareOnly: true})
		var not *dayend.NotReadyError
		if errors.As(err, &not) && !not.Stuck { // its time comes
			if cut, cerr := m.CutOf(day); len(compared) == 0 && cerr == nil && time.Since(cut) > dayend.Grace {
				fmt.Fprintf(e.out, "day %s waits: %s\n", day, shown(not.Error()))
			}
			return compared, nil
		}
		if err != nil {
			return compared, &failure{err, c.again(day, err)}
		}
		compared = append(compared, day)
		if day, err = b.NextDay(e.ctx, m); err != nil {
			return compared, err
		}
	}
	return compared, nil
}

// owed does what is due, and counts again what stands. first is the day to begin with.
func (c *reconWatchCmd) owed(e *env, b *dayend.Book, m *channelfile.Mapping, first string) error {
	last, err := b.LastRun(e.ctx, m.Channel, m.Kind)
	if err != nil {
		return err
	}
	if last == nil {
		last = &dayend.Run{Channel: m.Channel, Kind: m.Kind} // its metrics say that no day was compared: a wrong name or place of the files looks so
		if next, err := b.NextDay(e.ctx, m); err == nil && next == "" && first == "" {
			fmt.Fprintf(e.out, "nothing was compared yet: no file has come whose name fits %s\n", shown(m.Name))
		}
	}
	_, due, err := b.Standing(e.ctx, m.Channel, m.Kind)
	if err == nil && due > 0 {
		var ours dayend.Ours
		var done func()
		if ours, done, err = c.ours(e, m); err == nil {
			if c.held != "" {
				fmt.Fprintln(e.out, "HELD:", c.held)
			}
			err = b.GoOn(e.ctx, m, ours, c.held)
			done()
		}
	}
	if c.Metrics != "" {
		err = errors.Join(err, writeMetrics(e.ctx, c.Metrics, b, last))
	}
	return err
}
