// Package recon schedules day-end reconciliation. It is apart from package control because it needs its own database and directory.
package recon

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
	"github.com/lockstep-tx/lockstep/region/reconcile/dayend"
)

// Schedule fetches, loads and compares the days of one mapping.
type Schedule struct {
	Book    *dayend.Book
	Mapping *channelfile.Mapping
	// First is the day to start with if none has been compared. It may be empty.
	First string
	// Ours opens the platform's own records.
	Ours func() (ours dayend.Ours, release func(), err error)
	// Loaded receives each loaded file, and Notice each reason for waiting.
	Loaded func(*dayend.File) error
	Notice func(string)
}

// Result is the outcome of one poll.
type Result struct {
	// Compared lists the newly compared days, in order. The caller runs their actions.
	Compared []string
	// Held says why no payment may be reversed now.
	Held string
	// Last is the latest run, if no day was compared.
	Last *dayend.Run
}

// DayError is a failed comparison.
type DayError struct {
	Day string
	Err error
}

func (e *DayError) Error() string { return e.Err.Error() }
func (e *DayError) Unwrap() error { return e.Err }

// Poll compares every day that is ready, and acts on none of them: a payment that one day's file lacks may be in the next.
// If no day is ready, it retries the pending actions of earlier days. The result is also valid with an error.
func (s *Schedule) Poll(ctx context.Context) (result Result, failed error) {
	for more := true; more; {
		before := len(result.Compared)
		if err := s.round(ctx, &result); failed == nil || err != nil && err.Error() != failed.Error() {
			failed = errors.Join(failed, err)
		}
		more = len(result.Compared) > before && ctx.Err() == nil // The following days can now be fetched.
	}
	if len(result.Compared) == 0 {
		failed = errors.Join(failed, s.retryPending(ctx, &result))
	}
	return result, failed
}

// round fetches and loads the awaited files, and compares the days that are ready.
func (s *Schedule) round(ctx context.Context, result *Result) error {
	b, m := s.Book, s.Mapping
	days, err := b.Awaited(ctx, m)
	if err != nil {
		return err
	}
	last, err := b.LastRun(ctx, m.Channel, m.Kind)
	if err != nil {
		return err
	}
	day, after := s.First, ""
	if last != nil {
		day, after = "", last.Day
	}
	if day != "" || len(days) == 0 {
		days = []string{day}
	}
	unfetched, failed := inTurn(days, func(day string) error { _, err := Fetch(ctx, b, m, day); return err })
	result.Held = ""
	for _, day := range unfetched {
		if cutoff, err := m.CutOf(day); day > after && err == nil && !b.Now().Before(cutoff) { // A day has no file before its cutoff.
			result.Held = "the file of day " + day + " could not be fetched and may list the missing payments; refunds are held until the source delivers it or reports that there is none (404 over HTTP)"
		}
	}
	files, err := b.Waiting(ctx, m)
	if err != nil {
		return errors.Join(failed, err)
	}
	_, err = Load(ctx, b, m, files, s.Loaded)
	if failed = errors.Join(failed, err); day == "" {
		if day, err = b.NextDay(ctx, m); err != nil || day == "" {
			return errors.Join(failed, err)
		}
	}
	return errors.Join(failed, s.compare(ctx, day, result))
}

// inTurn fetches days in order and returns those that failed. After a timeout it skips the rest, which would also hang.
func inTurn(days []string, fetch func(day string) error) (failed []string, err error) {
	for i, day := range days {
		dayErr := fetch(day)
		err = errors.Join(err, dayErr)
		if errors.Is(dayErr, context.DeadlineExceeded) {
			return append(failed, days[i:]...), err
		}
		if dayErr != nil {
			failed = append(failed, day)
		}
	}
	return failed, err
}

// compare compares the days from day on, until one is not ready.
func (s *Schedule) compare(ctx context.Context, day string, result *Result) error {
	ours, release, err := s.Ours()
	if err != nil {
		return err
	}
	defer release()
	for first := day; ctx.Err() == nil; {
		_, _, err := s.Book.Run(ctx, s.Mapping, ours, day, dayend.Options{CompareOnly: true})
		if waiting, ok := errors.AsType[*dayend.NotReadyError](err); ok && !waiting.Stuck {
			if cutoff, err := s.Mapping.CutOf(day); day == first && err == nil && time.Since(cutoff) > dayend.Grace {
				s.Notice(fmt.Sprintf("day %s waits: %s", day, waiting))
			}
			return nil
		}
		if err != nil {
			return &DayError{day, err}
		}
		result.Compared = append(result.Compared, day)
		if day, err = s.Book.NextDay(ctx, s.Mapping); err != nil {
			return err
		}
	}
	return nil
}

func (s *Schedule) retryPending(ctx context.Context, result *Result) (err error) {
	b, m := s.Book, s.Mapping
	if result.Last, err = b.LastRun(ctx, m.Channel, m.Kind); err != nil {
		return err
	}
	if result.Last == nil {
		result.Last = &dayend.Run{Channel: m.Channel, Kind: m.Kind} // Its metrics then reveal a wrong file name or directory.
		if next, err := b.NextDay(ctx, m); err == nil && next == "" && s.First == "" {
			s.Notice("nothing was compared yet: no file name matches " + m.Name)
		}
	}
	if _, due, err := b.Standing(ctx, m.Channel, m.Kind); err != nil || due == 0 {
		return err
	}
	ours, release, err := s.Ours()
	if err != nil {
		return err
	}
	defer release()
	if result.Held != "" {
		s.Notice("HELD: " + result.Held)
	}
	return b.GoOn(ctx, m, ours, result.Held)
}
