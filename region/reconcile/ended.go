package reconcile

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"time"

	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
)

// This file ends findings that end by themselves: a region that did not go on (D19) goes on when what kept it is gone, a lost call
// comes after all, somebody sets right what was wrong; and no later window has what was found.

// cameOutcome is what becomes of a finding that has ended by itself.
const cameOutcome = "it has since arrived"

// Ended closes the findings whose facts are gone, and gives them: those of class D19 whose events have come and whose effects were
// applied meanwhile, and those of which overNow is sure. What does not answer leaves its findings as they are; those of D19 with an
// error. A finding that was accepted stays accepted. Accounts and open holds are those of the last Detect.
func (r *Scanner) Ended(ctx context.Context, a *arbiter.Arbiter, at time.Time) (ended []Finding, err error) {
	all, err := List(ctx, a)
	if err != nil {
		return nil, err
	}
	var begin, asked int
	if len(all) > 0 {
		begin = int(at.UnixMilli() % int64(len(all))) // elsewhere each time: there may be more than are asked for at once
	}
	for i := range all {
		f := &all[(begin+i)%len(all)]
		if !f.Stands() {
			continue
		}
		over, outcome := false, cameOutcome
		if f.Rest != "" {
			over, outcome = r.restIsOver(f, all), overOutcome
		} else if f.Class == Stale {
			if over, err = r.came(ctx, f); err != nil {
				return ended, fmt.Errorf("finding %s of %s: %w", f.ID, f.Region, err)
			}
		} else if r.looked.found != nil || ofAccounts(f) && f.Branch == "" { // An account's recheck makes no request.
			over, outcome = !r.looked.found[f.ID] && r.overNow(ctx, f), overOutcome
		} else if asked < askedAgainMax {
			asked++
			over, outcome = r.overNow(ctx, f), overOutcome
		}
		if !over {
			continue
		}
		if r.Audit != nil {
			if err := r.Audit(ctx, fmt.Sprintf("%s %s in %s: %s", f.Class, f.ID, f.Region, outcome), f.ID); err != nil {
				return ended, err
			}
		}
		f.Status, f.Outcome, f.RepairedMillis = Repaired, outcome, at.UnixMilli()
		if err := findings.Put(ctx, f, a); errors.Is(err, arbiter.ErrChanged) {
			continue // somebody repairs it, or decides, at this moment
		} else if err != nil {
			return ended, err
		}
		ended = append(ended, *f)
	}
	return ended, nil
}

// came asks a region again for what it lacked.
func (r *Scanner) came(ctx context.Context, f *Finding) (bool, error) {
	var none ScanReport
	var e findings.Resume
	var u findings.Unapplied
	if err := json.Unmarshal(f.Evidence, &e); err != nil {
		return false, fmt.Errorf("the finding's evidence: %w", err)
	}
	if e.Gid != "" {
		var row RowAnswer
		err := r.Get(ctx, &none, f.Region, "/v1/drift/row?gid="+url.QueryEscape(e.Gid), &row)
		return err == nil && row.Row != nil && row.Row.Finish.Seq > 0, err
	}
	if err := json.Unmarshal(f.Evidence, &u); err != nil || u.At == 0 {
		return false, err // found by an older version, which did not say when
	}
	tx, err := r.FinishedAt(ctx, f.Region, f.Gid, u.At)
	return tx != nil && tx.Applied, err
}
