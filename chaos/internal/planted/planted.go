// Package planted alters rows of the payment service by SQL, and waits until the background scanner reports them.
package planted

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

// Alteration is a changed row. A finding reports it if it names its gid or, without one, its account.
type Alteration struct {
	What         string
	gid, account string
	at           time.Time
	// Took is 0 until it is reported.
	Took time.Duration
}

// Alter runs a statement that changes one row, and returns that row's gid and account.
func Alter(ctx context.Context, database, what, statement string, args ...any) (*Alteration, error) {
	a, rows := &Alteration{What: what}, 0
	if err := bench.Query(ctx, database, statement, []any{&a.gid, &a.account}, func() { rows++ }, args...); err != nil {
		return nil, fmt.Errorf("%s: %w", what, err)
	}
	if a.at = time.Now(); rows != 1 {
		return nil, fmt.Errorf("%s: %d rows were changed", what, rows)
	}
	return a, nil
}

// spacing keeps the alterations to different payments.
const spacing = 1500 * time.Millisecond

// AlterRecent does what AlterPostings and AlterJournal do.
func AlterRecent(ctx context.Context, r *proc.Region, before time.Time, buyerPrefix string) ([]*Alteration, error) {
	postings, err := AlterPostings(ctx, r, before, buyerPrefix)
	if err != nil {
		return nil, err
	}
	records, err := AlterJournal(ctx, r, before)
	return append(postings, records...), err
}

// AlterPostings changes one posting and deletes another, from shortly before a time.
// They are those of buyers whose ids start with buyerPrefix, which must be safe in SQL.
func AlterPostings(ctx context.Context, r *proc.Region, before time.Time, buyerPrefix string) ([]*Alteration, error) {
	return changeAndDelete(ctx, r.DB, "a posting", "lockstep_entry", "amount", before,
		"ctid = (SELECT ctid FROM lockstep_entry WHERE participant = 'shop' AND state = 'posted' AND changed_ms < $1 AND account LIKE 'buyer:"+buyerPrefix+"%' "+
			"ORDER BY changed_ms DESC LIMIT 1) RETURNING gid, account")
}

// AlterJournal changes one journal row and deletes another. Their payments are earlier than those that AlterPostings picks for the same time.
func AlterJournal(ctx context.Context, r *proc.Region, before time.Time) ([]*Alteration, error) {
	return changeAndDelete(ctx, r.Journal, "a journal row", "lockstep_journal", "begun_at", before.Add(-2*spacing),
		"id = (SELECT id FROM lockstep_journal WHERE body = 1 AND finished_at < $1 ORDER BY finished_at DESC LIMIT 1) RETURNING convert_from(gid, 'UTF8'), ''")
}

func changeAndDelete(ctx context.Context, database, what, table, column string, before time.Time, where string) ([]*Alteration, error) {
	changed, err := Alter(ctx, database, what+" is altered", fmt.Sprintf("UPDATE %s SET %s = %[2]s + 1 WHERE %s", table, column, where), before.UnixMilli())
	if err != nil {
		return nil, err
	}
	deleted, err := Alter(ctx, database, what+" is deleted", fmt.Sprintf("DELETE FROM %s WHERE %s", table, where), before.Add(-spacing).UnixMilli())
	if err != nil {
		return nil, err
	}
	return []*Alteration{changed, deleted}, nil
}

func (a *Alteration) reportedBy(f reconcile.Finding) bool {
	if a.gid != "" {
		return f.Gid == a.gid
	}
	return f.Account == a.account
}

// causes also allows for the findings that follow from the alteration: about its account, its slot's chain, or the invariants.
func (a *Alteration) causes(f reconcile.Finding) bool {
	if a.account != "" {
		return a.reportedBy(f) || f.Account == a.account || f.Class == reconcile.Invariant
	}
	return a.reportedBy(f) || f.Gid == "" && f.Participant == "" && f.Slot == slot.Of(a.gid)
}

// Scanner reads what the background scanner reports, as the console does.
type Scanner struct {
	http bench.HTTP
	base string
}

// ScannerOf reads through the coordinator of a region.
func ScannerOf(r *proc.Region) Scanner {
	return Scanner{bench.NewHTTP(nil), "http://" + r.Admin[0] + "/v1/control/"}
}

// Verified returns the time up to which everything is verified. It is in 1970 before the first scan.
func (s Scanner) Verified(ctx context.Context) (time.Time, error) {
	var status struct {
		Drift struct {
			VerifiedMillis int64 `json:"verified_ms"`
		}
	}
	err := s.http.FetchJSON(ctx, s.base+"status", &status)
	return time.UnixMilli(status.Drift.VerifiedMillis), err
}

// Region returns the region of the coordinator that scans.
func (s Scanner) Region(ctx context.Context) (string, error) {
	var status struct {
		Drift   struct{ Scanner string }
		Regions []struct {
			Region       string
			Coordinators []struct{ Member string }
		}
	}
	if err := s.http.FetchJSON(ctx, s.base+"status", &status); err != nil {
		return "", err
	}
	for _, r := range status.Regions {
		if slices.Contains(r.Coordinators, struct{ Member string }{status.Drift.Scanner}) {
			return r.Region, nil
		}
	}
	return "", fmt.Errorf("no region has the scanner %q", status.Drift.Scanner)
}

// AwaitVerified waits until everything is verified up to a time.
func (s Scanner) AwaitVerified(ctx context.Context, to time.Time) error {
	return bench.Await(ctx, 2*time.Second, func() error {
		verified, err := s.Verified(ctx)
		if err == nil && verified.Before(to) {
			err = fmt.Errorf("the scanner has verified only up to %v", verified)
		}
		return err
	})
}

// findings includes those that have been closed since.
func (s Scanner) findings(ctx context.Context) (all []reconcile.Finding, err error) {
	err = s.http.FetchJSON(ctx, s.base+"drift/findings?all=true", &all)
	return all, err
}

// Await notes when the scanner reports the alterations, until it has reported all or a time has come.
func (s Scanner) Await(ctx context.Context, all []*Alteration, until time.Time) error {
	for time.Now().Before(until) {
		findings, err := s.findings(ctx)
		if err != nil {
			return err
		}
		waiting := false
		for _, a := range all {
			if a.Took == 0 && slices.ContainsFunc(findings, a.reportedBy) {
				a.Took = time.Since(a.at)
			}
			waiting = waiting || a.Took == 0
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

// Unexplained returns the findings that none of the alterations has caused.
func (s Scanner) Unexplained(ctx context.Context, all []*Alteration) ([]reconcile.Finding, error) {
	findings, err := s.findings(ctx)
	return slices.DeleteFunc(findings, func(f reconcile.Finding) bool {
		return slices.ContainsFunc(all, func(a *Alteration) bool { return a.causes(f) })
	}), err
}
