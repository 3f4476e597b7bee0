package control

import (
	"context"
	"fmt"
	"time"

	"github.com/lockstep-tx/lockstep/region/reconcile"
)

// compareRounds allows for a scan, its repairs, and rescans that close findings about records in flight.
const compareRounds = 4

// compare passes after a complete scan that leaves no finding. It repairs only the recovering region, and accepts nothing.
func (r *RecoveryRun) compare(ctx context.Context) error {
	req := DefaultScanRequest()
	req.ExcludeParticipant, req.fitRetention = r.req.ExcludeParticipant, true
	for round := 1; ; round++ {
		scan, err := r.s.drift.Scan(ctx, r.actor, req)
		if err != nil {
			return err
		}
		unresolved, err := r.s.drift.Findings(ctx, false)
		if err != nil {
			return err
		}
		r.progress(fmt.Sprintf("compared %d transactions and %d ledgers: %d findings closed, %d unresolved", scan.Transactions, scan.Books, len(scan.Ended), len(unresolved)))
		verdict := scan.Verdict(unresolved)
		if verdict == nil {
			for _, note := range scan.Partial {
				r.progress("not fully compared: " + note)
			}
			return r.s.markCaughtUp(ctx, r.req.Region)
		}
		if round == compareRounds || len(scan.Unread) > 0 {
			return verdict
		}
		r.repair(ctx, unresolved)
		if err := sleep(ctx, time.Second); err != nil {
			return err
		}
	}
}

// repair only reports a failure, because the next scan decides whether a finding remains.
func (r *RecoveryRun) repair(ctx context.Context, unresolved []reconcile.Finding) {
	var ids []string
	for _, f := range unresolved {
		if !notLost(f) {
			return // See replayLost.
		}
		if f.Region == r.req.Region && f.Status == reconcile.Open {
			ids = append(ids, f.ID)
		}
	}
	if len(ids) == 0 {
		return
	}
	r.progress(fmt.Sprintf("repairing %d findings in %s", len(ids), r.req.Region))
	if _, err := r.s.drift.Repair(ctx, r.actor, RepairRequest{IDs: ids, Reason: r.req.Reason}); err != nil {
		r.progress("not all were repaired" + because(err))
	}
}
