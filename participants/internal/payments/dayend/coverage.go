package dayend

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/books"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/gateway"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/history"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/settings"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
	recon "github.com/lockstep-tx/lockstep/region/reconcile/dayend"
)

// This file tracks which statements are compared. A statement's day ends at its mapping's cutoff, which need not be the business day's.

// cutOf returns the end of a statement's day.
func (s *Closer) cutOf(c *settings.Settings, channel string, day time.Time) (time.Time, error) {
	if mapping := s.Mappings[channel]; mapping != nil {
		return mapping.CutOf(day.Format("20060102"))
	}
	return time.Date(day.Year(), day.Month(), day.Day()+1, 0, 0, 0, 0, c.Location()), nil
}

// coverage is the time up to which a statement is compared.
type coverage struct {
	untilMS int64
	hasCase bool
}

// Comparisons returns a function for one settlement. It reads each statement's result once, and is not safe for concurrent use.
func (s *Closer) Comparisons(c *settings.Settings) books.FindGap {
	known, reader := map[books.Gap]coverage{}, homeOrReplica{store: s.Store}
	return func(ctx context.Context, channel string, fromMS, toMS int64) (books.Gap, error) {
		for day := time.UnixMilli(fromMS).UTC().AddDate(0, 0, -1); fromMS <= toMS; day = day.AddDate(0, 0, 1) {
			cut, err := s.cutOf(c, channel, day)
			if err != nil {
				return books.Gap{}, err
			} else if cut.UnixMilli() <= fromMS {
				continue
			}
			gap := books.Gap{Channel: channel, Day: day.Format(time.DateOnly)}
			covered, isKnown := known[gap]
			if !isKnown {
				if covered, err = s.coverageOf(ctx, &reader, gap); err != nil {
					return books.Gap{}, fmt.Errorf("read the comparison of %s: %w", gap.Day, err)
				}
				known[gap] = covered
			}
			if covered.untilMS < min(toMS, cut.UnixMilli()-1) {
				gap.HasCase = covered.hasCase
				return gap, nil
			}
			fromMS = cut.UnixMilli()
		}
		return books.Gap{}, nil
	}
}

// homeOrReplica lets a merchant be settled while the home of day end is down. A replica may lack a comparison, but cannot invent one.
type homeOrReplica struct {
	store      *store.Store
	isHomeDown bool
}

func (r *homeOrReplica) read(ctx context.Context, ids ...string) (accounts []store.Account, err error) {
	if !r.isHomeDown {
		limited, cancel := context.WithTimeout(ctx, store.RequestTimeout/4)
		defer cancel()
		if accounts, err = r.store.Read(limited, ids...); !errors.Is(err, store.ErrUnavailable) {
			return accounts, err
		}
		r.isHomeDown = true
	}
	found, err := r.store.LocalAll(ctx, ids)
	for _, id := range ids {
		accounts, err = append(accounts, found[id].State), cmp.Or(err, found[id].Err)
	}
	return accounts, err
}

func (s *Closer) coverageOf(ctx context.Context, reader *homeOrReplica, statement books.Gap) (coverage, error) {
	id := gateway.CaseID(&recon.Finding{Channel: statement.Channel, Day: compactDay(statement.Day), Class: recon.Uncompared, Key: statement.Channel})
	stored, err := reader.read(ctx, store.SharedAccount(store.KindDay, statement.Day), store.SharedAccount(store.KindCase, id),
		attemptsAccount(history.Statement{Channel: statement.Channel, Day: compactDay(statement.Day)}))
	if err != nil {
		return coverage{}, err
	}
	report, reportErr := store.Decode[dayReport](stored[0])
	found, caseErr := store.Decode[dayCase](stored[1])
	all, attemptsErr := store.Decode[attempts](stored[2])
	if all.IsIncomplete && !report.Channels[statement.Channel].Waived { // The report may still have the result of an earlier version.
		delete(report.Channels, statement.Channel)
	}
	return coverage{comparedUntil(report, found, statement.Channel), found.Status == recon.StatusOpen}, cmp.Or(reportErr, caseErr, attemptsErr)
}

// comparedUntil takes the case about an unusable statement, if there is one. Closing it is a waiver.
func comparedUntil(report dayReport, unusable dayCase, channel string) int64 {
	switch result, isListed := report.Channels[channel]; {
	case result.Waived, unusable.Status == recon.StatusEnded && unusable.Who != byDayEnd:
		return math.MaxInt64
	case !isListed, result.Error != "":
		return 0
	case result.At.IsZero() && !report.Early:
		return math.MaxInt64
	default:
		return result.At.UnixMilli()
	}
}

// comparedSoFar returns a day's results. Those from before its end are dropped once it has ended.
func (s *Closer) comparedSoFar(ctx context.Context, c *settings.Settings, day string) (_ map[string]reconciled, isComplete bool, _ error) {
	report, _, err := store.Load[dayReport](ctx, s.Store, store.SharedAccount(store.KindDay, day))
	if report.Early && day < c.Day(s.Store.Now()) {
		return nil, false, err
	}
	return report.Channels, report.Day != "" && report.Error == "", err
}

// compareGaps compares the statements that a settlement waits for, once they are cut.
func (s *Closer) compareGaps(ctx context.Context, c *settings.Settings, gaps []books.Gap, own *dayReport) (failures error) {
	for _, gap := range gaps {
		day, dayErr := time.Parse(time.DateOnly, gap.Day)
		cut, cutErr := s.cutOf(c, gap.Channel, day)
		done, _, err := s.comparedSoFar(ctx, c, gap.Day)
		if err := cmp.Or(dayErr, cutErr, err); err != nil {
			return err
		}
		if !own.Early && s.Store.Now().Before(cut) {
			continue
		}
		delete(done, gap.Channel)
		report, err := s.endDay(ctx, c, day, done, nil)
		failures = errors.Join(failures, err)
		if report != nil && report.Day == own.Day {
			own.Channels = report.Channels
		}
	}
	return failures
}

// comparedAhead is how many of the latest days are compared while an earlier one cannot end.
const comparedAhead = 7

// compareAfter keeps one day's failure from stopping the daily comparison.
func (s *Closer) compareAfter(ctx context.Context, c *settings.Settings, stuck time.Time) (failures error) {
	today, err := time.Parse(time.DateOnly, c.Day(s.Store.Now().Add(-dayEndDelay)))
	if err != nil {
		return err
	}
	for day := today.AddDate(0, 0, -comparedAhead); day.Before(today); day = day.AddDate(0, 0, 1) {
		if !day.After(stuck) {
			continue
		}
		done, isComplete, err := s.comparedSoFar(ctx, c, day.Format(time.DateOnly))
		if err == nil && !isComplete {
			_, err = s.endDay(ctx, c, day, done, nil)
		}
		if err != nil {
			failures = errors.Join(failures, fmt.Errorf("%s: %w", day.Format(time.DateOnly), err))
		}
	}
	return failures
}
