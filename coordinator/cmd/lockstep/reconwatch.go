package main

import (
	"errors"
	"fmt"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/control/recon"
	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
	"github.com/lockstep-tx/lockstep/region/reconcile/dayend"
)

type reconWatchCmd struct {
	reconDay
	Every time.Duration `help:"Polling interval." default:"10m"`
	First string        `help:"The first day to compare. Defaults to the earliest statement. Required for an HTTP source." placeholder:"DAY"`
	Once  bool          `help:"Poll once and exit."`
}

// Run fetches, loads and compares until the context ends. What fails is said and tried again.
func (c *reconWatchCmd) Run(e *env) error {
	m, err := c.load(e)
	if err != nil {
		return err
	}
	if c.Every < time.Second {
		return usageError{errors.New("--every: it must be at least 1s")}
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
			if !delay.Wait(e.ctx, c.Every) {
				return nil
			}
			if now, err := c.load(e); err == nil { // what was put right holds for the next look
				m = now
			} else {
				fmt.Fprintln(e.err, "lockstep recon watch: keeping the previous mapping:", shown(err.Error()))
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
	load := reconLoadCmd{Output: "table"}
	schedule := recon.Schedule{Book: b, Mapping: m, First: first,
		Ours:   func() (dayend.Ours, func(), error) { return c.ours(e, m) },
		Loaded: func(f *dayend.File) error { return load.print(e, f) },
		Notice: func(line string) { fmt.Fprintln(e.out, shown(line)) },
	}
	poll, failed := schedule.Poll(e.ctx)
	if day, ok := errors.AsType[*recon.DayError](failed); ok {
		failed = &failure{failed, c.again(day.Day, day.Err)}
	}
	if poll.Last != nil && c.Metrics != "" {
		failed = errors.Join(failed, writeMetrics(e.ctx, c.Metrics, b, poll.Last))
	}
	c.held = poll.Held
	for _, day := range poll.Compared {
		run := reconRunCmd{reconDay: c.reconDay, Day: day, Output: "table"}
		failed = errors.Join(failed, run.run(e, b, m, day))
	}
	return failed
}
