package control

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/region/reconcile"
	"github.com/lockstep-tx/lockstep/region/registry"
)

// compareRounds allows for a scan, its repairs, and rescans that close findings about records in flight.
const compareRounds = 4

// replayLost completes the lost transactions that a participant has logged, and stops for the others.
// It runs before any repair, which could otherwise copy half of a payment to the replicas.
func (r *RecoveryRun) replayLost(ctx context.Context) error {
	if r.report.Loss == "" && !r.req.DisksLost { // Forked stores are not empty, so no loss was declared for them.
		return nil
	}
	lost, complete, err := r.s.Membership().lostPostings(ctx, r.actor, r.req.Region, r.progress)
	var incomplete []string
	if err == nil {
		incomplete, err = r.replayRebuilt(ctx)
	}
	if err == nil && !complete {
		return fail(Incomplete, Action{Kind: ShowStatus}, "the search for lost transactions is incomplete; fix the listed cause and repeat the recovery, or accept the gap with lockstep region catch-up")
	}
	if err == nil && len(lost) > 0 {
		err = r.replayFindings(ctx, lost)
	}
	if err == nil && len(incomplete) > 0 {
		return fail(Incomplete, Action{}, "%d lost transactions may be only partly posted, such as %s; send their original requests again and repeat the recovery. "+
			"Lockstep can verify only those of the payment service: accept the others with lockstep region catch-up, and repeat the recovery without --disks-lost", len(incomplete), incomplete[0])
	}
	return err
}

func (r *RecoveryRun) replayFindings(ctx context.Context, lost []reconcile.Finding) error {
	participants, err := r.s.Participants(ctx)
	if err != nil {
		return err
	}
	var wait time.Duration
	for _, f := range lost {
		description := fmt.Sprintf("%s has branch %s on account %s at %s in %s (finding %s)", f.Gid, f.Branch, f.Account, f.Participant, f.Region, f.ID)
		r.progress("lost transaction " + description)
		if err := r.s.Audit(ctx, r.actor, "lost transaction", description, ""); err != nil {
			return err
		}
		endpoint := replayEndpoint(participants, &f)
		if endpoint == "" {
			continue
		}
		if err := r.s.audited(ctx, r.actor, "replay", f.Gid+": "+r.req.Reason, func() error { return r.replay(ctx, endpoint, &f) }); err != nil {
			r.progress(f.Gid + " was not replayed" + because(err))
			continue
		}
		r.progress("replayed " + f.Gid)
		wait = min(r.wait(), decisionWait) // Its findings close when every region has the record.
	}
	return r.retry(ctx, wait, func() error { return r.s.Membership().checkLostTransactions(ctx, r.actor, r.req.Region, r.progress) })
}

// replayEndpoint returns the service whose order has logged a finding's transaction, or "". See docs/payments.md.
func replayEndpoint(participants []registry.Participant, f *reconcile.Finding) string {
	for _, p := range participants {
		if strings.HasPrefix(f.Account, "order/") && slices.ContainsFunc(p.Databases(), func(d registry.Participant) bool { return d.Name == f.Participant }) {
			return p.Endpoints[f.Region]
		}
	}
	return ""
}

// replay decides nothing: the service replays only a commit that it has logged, and the barrier skips the posted branches.
func (r *RecoveryRun) replay(ctx context.Context, endpoint string, f *reconcile.Finding) error {
	body, err := json.Marshal(map[string]string{"account": f.Account, "gid": f.Gid})
	if err != nil {
		return err
	}
	_, err = r.s.callParticipant(ctx, http.MethodPost, endpoint, "/accounts/replays", body)
	if hasStatus(err, http.StatusNoContent) {
		return nil
	}
	return err
}

// compare passes after a complete scan that leaves no finding. It repairs only the recovering region, and accepts nothing.
func (r *RecoveryRun) compare(ctx context.Context) error {
	req := DefaultScanRequest()
	req.ExcludeParticipant, req.fitRetention = r.req.ExcludeParticipant, true
	for round := 1; ; round++ {
		scan, err := r.s.Drift().Scan(ctx, r.actor, req)
		if err != nil {
			return err
		}
		unresolved, err := r.s.Drift().Findings(ctx, false)
		if err != nil {
			return err
		}
		r.progress(fmt.Sprintf("compared %d transactions and %d ledgers: %d findings closed, %d unresolved", scan.Transactions, scan.Books, len(scan.Ended), len(unresolved)))
		verdict := scan.Verdict(unresolved)
		if verdict == nil {
			for _, note := range scan.Partial {
				r.progress("not fully compared: " + note)
			}
			return r.s.Recovery().markCaughtUp(ctx, r.req.Region)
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
	if _, err := r.s.Drift().Repair(ctx, r.actor, RepairRequest{IDs: ids, Reason: r.req.Reason}); err != nil {
		r.progress("not all were repaired" + because(err))
	}
}
