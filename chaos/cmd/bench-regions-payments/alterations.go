package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
	"github.com/lockstep-tx/lockstep/chaos/proc"
	"github.com/lockstep-tx/lockstep/region/reconcile"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file alters rows by SQL, and waits until the background scanner reports them.

// alteration is a changed row. A finding reports it if it names its gid or, without one, its account.
type alteration struct {
	what, gid, account string
	at                 time.Time
	// took is 0 until it is reported.
	took time.Duration
}

// alter runs a statement that changes one row, and returns that row's gid and account.
func alter(ctx context.Context, database, what, statement string, args ...any) (*alteration, error) {
	a, rows := &alteration{what: what}, 0
	if err := bench.Query(ctx, database, statement, []any{&a.gid, &a.account}, func() { rows++ }, args...); err != nil {
		return nil, fmt.Errorf("%s: %w", what, err)
	}
	if a.at = time.Now(); rows != 1 {
		return nil, fmt.Errorf("%s: %d rows were changed", what, rows)
	}
	return a, nil
}

// alterRecent changes and deletes a posting and a journal row of different payments, from shortly before a time.
func alterRecent(ctx context.Context, r *proc.Region, before time.Time) (all []*alteration, _ error) {
	const (
		posting = " WHERE ctid = (SELECT ctid FROM lockstep_entry WHERE participant = 'shop' AND state = 'posted' AND changed_ms < $1 AND account LIKE 'buyer%' " +
			"ORDER BY changed_ms DESC LIMIT 1) RETURNING gid, account"
		record = " WHERE id = (SELECT id FROM lockstep_journal WHERE body = 1 AND finished_at < $1 ORDER BY finished_at DESC LIMIT 1) RETURNING convert_from(gid, 'UTF8'), ''"
	)
	for i, change := range []struct{ what, database, statement string }{
		{"a posting is altered", r.DB, "UPDATE lockstep_entry SET amount = amount + 1" + posting},
		{"a posting is deleted", r.DB, "DELETE FROM lockstep_entry" + posting},
		{"a journal row is altered", r.Journal, "UPDATE lockstep_journal SET begun_at = begun_at + 1" + record},
		{"a journal row is deleted", r.Journal, "DELETE FROM lockstep_journal" + record},
	} {
		a, err := alter(ctx, change.database, change.what, change.statement, before.Add(-time.Duration(i)*1500*time.Millisecond).UnixMilli())
		if err != nil {
			return nil, err
		}
		all = append(all, a)
	}
	return all, nil
}

func (a *alteration) reportedBy(f reconcile.Finding) bool {
	if a.gid != "" {
		return f.Gid == a.gid
	}
	return f.Account == a.account
}

// causes also allows for the findings that follow from the alteration: about its account, its slot's chain, or the invariants.
func (a *alteration) causes(f reconcile.Finding) bool {
	if a.account != "" {
		return a.reportedBy(f) || f.Account == a.account || f.Class == reconcile.Invariant
	}
	return a.reportedBy(f) || f.Gid == "" && f.Participant == "" && f.Slot == slot.Of(a.gid)
}

// scanner reads what the background scanner reports, as the console does.
type scanner struct {
	http bench.HTTP
	base string
}

func scannerOf(d *proc.Deployment) scanner {
	return scanner{bench.NewHTTP(nil), "http://" + d.Regions[0].Admin[0] + "/v1/control/"}
}

// verified returns the time up to which everything is verified. It is in 1970 before the first scan.
func (s scanner) verified(ctx context.Context) (time.Time, error) {
	var status struct {
		Drift struct {
			VerifiedMillis int64 `json:"verified_ms"`
		}
	}
	err := s.http.FetchJSON(ctx, s.base+"status", &status)
	return time.UnixMilli(status.Drift.VerifiedMillis), err
}

func (s scanner) awaitVerified(ctx context.Context, to time.Time) error {
	return bench.Await(ctx, 2*time.Second, func() error {
		verified, err := s.verified(ctx)
		if err == nil && verified.Before(to) {
			err = fmt.Errorf("the scanner has verified only up to %v", verified)
		}
		return err
	})
}

// findings includes those that have been closed since.
func (s scanner) findings(ctx context.Context) (all []reconcile.Finding, err error) {
	err = s.http.FetchJSON(ctx, s.base+"drift/findings?all=true", &all)
	return all, err
}

// await notes when the scanner reports the alterations, until it has reported all or a time has come.
func (s scanner) await(ctx context.Context, all []*alteration, until time.Time) error {
	for time.Now().Before(until) {
		findings, err := s.findings(ctx)
		if err != nil {
			return err
		}
		waiting := false
		for _, a := range all {
			if a.took == 0 && slices.ContainsFunc(findings, a.reportedBy) {
				a.took = time.Since(a.at)
			}
			waiting = waiting || a.took == 0
		}
		if !waiting {
			return nil
		}
		if err := bench.Sleep(ctx, time.Second); err != nil {
			return err
		}
	}
	return nil
}

// reportDetection prints the longest time of each kind of alteration, and counts the findings that none of them explains.
func (b *benchmark) reportDetection(ctx context.Context, s scanner, load string, all []*alteration, limit time.Duration) error {
	var kinds []string
	for _, a := range all {
		if !slices.Contains(kinds, a.what) {
			kinds = append(kinds, a.what)
		}
	}
	for _, kind := range kinds {
		ofKind := slices.DeleteFunc(slices.Clone(all), func(a *alteration) bool { return a.what != kind })
		longest := slices.MaxFunc(ofKind, func(x, y *alteration) int { return int(x.took - y.took) }).took
		got := fmt.Sprintf("%.0f s", longest.Seconds())
		missed := slices.ContainsFunc(ofKind, func(a *alteration) bool { return a.took == 0 })
		if missed {
			got = "not found"
		}
		b.targets.Report(fmt.Sprintf("%s %s, longest of %d", kind, load, len(ofKind)), got, fmt.Sprintf("at most %.0f s", limit.Seconds()), !missed && longest <= limit)
	}
	findings, err := s.findings(ctx)
	findings = slices.DeleteFunc(findings, func(f reconcile.Finding) bool {
		return slices.ContainsFunc(all, func(a *alteration) bool { return a.causes(f) })
	})
	for _, f := range findings[:min(len(findings), 5)] {
		fmt.Printf("false finding: %s in %s: %s\n", f.Class, f.Region, f.Text)
	}
	b.targets.AtMost("false findings "+load, "%.0f", float64(len(findings)), 0)
	return err
}
