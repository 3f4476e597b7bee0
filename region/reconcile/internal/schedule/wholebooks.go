package schedule

import (
	"context"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/region/reconcile/internal/compare"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/remote"
)

// This file checks whole books: each account against all its entries. That takes the longer the larger a book is, and finds what is of no
// window. A watch therefore does it beside its windows, on a schedule of its own, and no window waits for it.

const (
	// wholeRest is how long after the beginning of a check the next one begins at the earliest.
	wholeRest = 5 * time.Second
	// wholeWait is how long the next window waits for a check at most: small books take less.
	wholeWait = 500 * time.Millisecond
)

// whole are a watch's checks of whole books, each participant's on a schedule of its own: one that hangs, or has a large book, delays no other.
type whole map[messages.Place]*bookCheck

// bookCheck is a check that is under way, or how long the last one counts.
type bookCheck struct {
	rec   *compare.Scanner
	rep   *compare.Report
	begun time.Time
	took  time.Duration
	done  chan struct{} // closed when it has ended; nil while none is under way
	// rests is until when what it has used is made up for; next is when the next one may begin.
	rests, next time.Time
	// answered is when the last one began in which the participant answered, unix ms.
	answered int64

	participant string
	compare.BooksResult
	// hastenedInVain counts the early retries that have failed in a row. Each doubles the pause before the next.
	hastenedInVain int
	isHastened     bool
}

// wholeFailed is how long after a check that failed the next one begins at the latest: whoever was away may be back.
const wholeFailed = time.Hour

// begin checks a participant's books, as they are now.
func (w *Scheduler) begin(ctx context.Context, at messages.Place, c *bookCheck) {
	c.rec, c.participant = w.Scanner.Fork(w.at.To), at.Participant
	c.rec.Concurrent = false // It is charged by the time that it takes.
	c.rep, c.begun, c.done = compare.NewReport(w.at.To, w.pacer()), time.Now(), make(chan struct{})
	step := compare.BooksStep{Begun: c.begun, Pass: w.at.Passes[at.Participant], Interval: w.booksInterval(), WithChanges: w.Interval == 0}
	step.Pass.PeriodMillis = w.period().Milliseconds()
	go func() {
		defer close(c.done)
		c.BooksResult = c.rec.CheckBooks(remote.Patiently(ctx), c.rep, at, step)
		c.took = time.Since(c.begun) - c.rep.Waited()
	}()
}

// books begins the checks of whole books whose time has come, and tells of those that have ended. The last time it waits for all of them.
func (w *Scheduler) books(ctx context.Context, last bool) {
	if w.Survivors {
		return
	}
	places := w.Scanner.Places()
	maps.DeleteFunc(w.whole, func(at messages.Place, c *bookCheck) bool { return c.done == nil && !slices.Contains(places, at) })
	soon, cancel := context.WithTimeout(ctx, wholeWait)
	defer cancel()
	for at, c := w.due(places); c != nil && ctx.Err() == nil; at, c = w.due(places) {
		w.begin(ctx, at, c)
		select { // small books are checked one after the other
		case <-c.done:
		case <-soon.Done():
		}
	}
	for at, c := range w.whole {
		if c.done == nil {
			continue
		}
		if last {
			select {
			case <-c.done:
			case <-ctx.Done():
			}
		}
		select {
		case <-c.done:
			w.checked(ctx, at, c)
		default:
		}
	}
}

// due is the participant whose books were to be checked the longest ago; nil where none are to be.
func (w *Scheduler) due(places []messages.Place) (at messages.Place, due *bookCheck) {
	for _, p := range places {
		c := w.whole[p]
		if c == nil {
			c = &bookCheck{}
			w.whole[p] = c
		}
		if c.done == nil && !time.Now().Before(c.next) && (due == nil || c.next.Before(due.next)) {
			at, due = p, c
		}
	}
	return at, due
}

// hastenFailedBooks follows a complete window. The cause of an incomplete check may have ended, and status reports it until its next run.
func (w *Scheduler) hastenFailedBooks() {
	for at, c := range w.whole {
		if c.done == nil && len(w.gaps[booksCheck(at)].skipped) > 0 {
			retry := c.begun.Add(c.took + max(c.took, w.retryAfter())<<min(c.hastenedInVain, 10))
			c.next = slices.MinFunc([]time.Time{c.rests, retry}, time.Time.Compare)
			c.isHastened = true
		}
	}
}

// checked writes down what a check has found. All checks together have half of the share, and the windows have the other half until it is made
// up for.
func (w *Scheduler) checked(ctx context.Context, at messages.Place, c *bookCheck) {
	cycle := time.Duration(float64(c.took) * 2 * float64(len(w.whole)) / float64(max(c.Regions, 1)) / w.Share)
	if len(c.rep.Skipped) > 0 {
		cycle = min(cycle, c.took+wholeFailed)
	}
	if len(c.rep.Skipped) == 0 {
		c.hastenedInVain = 0
	} else if c.isHastened {
		c.hastenedInVain++
	}
	c.isHastened = false
	c.done, c.rests, c.next = nil, c.begun.Add(cycle), c.begun.Add(max(cycle, w.booksInterval()))
	if c.Follows {
		c.answered = c.begun.UnixMilli()
		w.saveBooks(ctx, c, false)
		if len(c.rep.Skipped) == 0 {
			w.noteGaps(booksCheck(at), c.rep)
			return
		}
	} else {
		w.follow(c.rep, c.participant, c.Differing)
		c.Differing = nil
		stored := w.keep(ctx, c.rec, c.rep, c.begun)
		if len(c.rep.Skipped) == 0 {
			c.answered = c.begun.UnixMilli()
			if c.Pass != nil {
				c.answered = c.Pass.Covered
			}
		}
		w.saveBooks(ctx, c, stored && c.Pass != nil)
	}
	w.tell(ctx, booksCheck(at), c.rep, c.begun.UnixMilli(), c.begun.Add(c.took).UnixMilli(), time.Until(c.next))
}

// saveBooks writes the checkpoint if a check has advanced it. A pass advances only after its findings are stored.
func (w *Scheduler) saveBooks(ctx context.Context, c *bookCheck, advancePass bool) {
	next := w.at
	next.Books = max(next.Books, w.whole.answered())
	if advancePass {
		next.Passes = w.passesWith(c.participant, *c.Pass)
	}
	if advancePass || next.Books > w.at.Books {
		w.save(ctx, c.rep, next)
	}
}

// answered is since when each participant's books were checked, unix ms; 0 where one's were not.
func (all whole) answered() int64 {
	oldest := int64(math.MaxInt64)
	for _, c := range all {
		oldest = min(oldest, c.answered)
	}
	return oldest
}

// shares says whether the windows share with a check.
func (all whole) shares() bool {
	for _, c := range all {
		if c.done != nil || time.Now().Before(c.rests) {
			return true
		}
	}
	return false
}

// period is short enough for a repair to find its payloads in the journal.
func (w *Scheduler) period() time.Duration {
	if w.kept == 0 {
		return compare.PassPeriod
	}
	return min(compare.PassPeriod, max(time.Since(time.UnixMilli(w.kept))/2, time.Minute).Round(time.Minute))
}

// passesWith returns the checkpoint's passes with one replaced, and without those of removed participants.
func (w *Scheduler) passesWith(name string, pass compare.AccountPass) map[string]compare.AccountPass {
	passes := map[string]compare.AccountPass{}
	maps.Copy(passes, w.at.Passes)
	passes[name] = pass
	maps.DeleteFunc(passes, func(name string, _ compare.AccountPass) bool { return w.Scanner.Table.Named(name) == nil })
	return passes
}
