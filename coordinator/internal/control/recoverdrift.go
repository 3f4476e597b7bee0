package control

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/reconcile"
	"github.com/lockstep-tx/lockstep/region/replica"
)

// compareRounds allows for a scan, its repairs, and rescans that close findings about records in flight.
const compareRounds = 4

// compare passes after a complete scan that leaves no finding, except about accounts that an automatic rejoin has blocked.
// It repairs only the findings that repairable selects, and accepts nothing.
func (r *RecoveryRun) compare(ctx context.Context, req ScanRequest) error {
	req.ExcludeParticipant, req.fitRetention, req.skipHistoryTables = r.req.ExcludeParticipant, true, true
	for round := 1; ; round++ {
		scan, err := r.s.drift.Scan(ctx, r.actor, req)
		if err != nil {
			return err
		}
		unresolved, err := r.s.drift.Findings(ctx, false)
		if err != nil {
			return err
		}
		unresolved = outside(r.s.leftOut, differences(unresolved))
		if len(r.s.leftOut) > 0 { // The previous home may not have been compared, so the account stays blocked until the last recovery.
			unresolved = slices.DeleteFunc(unresolved, func(f reconcile.Finding) bool { return f.Region != r.req.Region && f.CompletesAdoption() })
		}
		r.progress(describeComparison(scan, unresolved, r.req.Region))
		passed, err := r.s.accounts.passed(ctx)
		if err != nil {
			return err
		}
		if round == compareRounds || len(repairable(unresolved, r.req.Region)) == 0 { // A repair is better than a block.
			if passed, err = r.s.accounts.blockReplicas(ctx, passed); err != nil {
				return err
			}
			unresolved = slices.DeleteFunc(unresolved, passed.covers)
		}
		// The earlier rounds have closed the findings about postings in flight. A block is useless while something else keeps the region out.
		if round == compareRounds && scan.Verdict(slices.DeleteFunc(slices.Clone(unresolved), isAboutOneAccount)) == nil {
			if passed, err = r.isolate(ctx, unresolved, passed); err != nil {
				return err
			}
			unresolved = slices.DeleteFunc(unresolved, func(f reconcile.Finding) bool { return passed.isolates(r.req.Region, f) })
		}
		verdict := scan.Verdict(unresolved)
		if verdict == nil {
			if len(passed) > 0 {
				r.progress("accounts that stay blocked until they are repaired: " + AccountList(passed))
			}
			for _, note := range scan.Partial {
				r.progress("not fully compared: " + note)
			}
			return r.s.markCaughtUp(ctx, r.req.Region)
		}
		if round == compareRounds || len(scan.Unread) > 0 {
			return verdict
		}
		if err := r.removeSuperseded(ctx, unresolved); errors.As(err, new(*coveredError)) {
			return err
		} else if err != nil {
			r.progress("not all superseded postings were removed" + because(err))
		}
		if err := r.repair(ctx, unresolved); err != nil {
			return err
		}
		if err := delay.Sleep(ctx, time.Second); err != nil {
			return err
		}
	}
}

// outside drops the findings in some regions. Only their own recoveries can repair those, and they may be waiting for this one.
func outside(regions []string, findings []reconcile.Finding) []reconcile.Finding {
	return slices.DeleteFunc(findings, func(f reconcile.Finding) bool { return slices.Contains(regions, f.Region) })
}

// removeSuperseded takes out of the region's replicas the postings of its lost commits that their clients have replaced.
// A finding offers that only if the owner's record is complete, and both that record and the account's home lack the branch.
func (r *RecoveryRun) removeSuperseded(ctx context.Context, unresolved []reconcile.Finding) error {
	removable := slices.DeleteFunc(slices.Clone(unresolved), func(f reconcile.Finding) bool {
		return f.Class != reconcile.Unreplicated || f.Region == r.req.Region || f.Allows("cancel") != nil
	})
	if len(removable) == 0 {
		return nil
	}
	isLostCommit := map[string]bool{}
	err := r.s.eachDivergence(ctx, r.req.Region, true, func(d *replica.DivergenceInfo) {
		isLostCommit[d.Gid] = isLostCommit[d.Gid] || d.Origin == r.req.Region && d.Decided == "commit"
	})
	if err != nil {
		return err
	}
	owners, err := r.s.owners(ctx)
	if err != nil {
		return err
	}
	for _, f := range removable {
		outcome, failure := r.s.outcomeAtOwner(ctx, &Divergent{Gid: f.Gid, Slot: f.Slot, Owner: owners[f.Slot].Region})
		if failure == nil && outcome == "commit" && isLostCommit[f.Gid] {
			if err := r.mode.permitChange(ctx, "a superseded posting is removed"); err != nil {
				return err
			}
			r.progress(fmt.Sprintf("removing branch %s of %s from the replica, because its client has committed another request under that gid", f.Branch, f.Gid))
			_, failure = r.s.drift.Decide(ctx, r.actor, DecideRequest{ID: f.ID, Decision: "cancel", Reason: r.req.Reason})
		}
		err = errors.Join(err, failure)
	}
	return err
}

// repairable returns the findings that the recovery of a region repairs itself. They include other regions' incomplete adoptions,
// because the coordinators' repair of those waits for this recovery.
func repairable(unresolved []reconcile.Finding, region string) (found []reconcile.Finding) {
	for _, f := range unresolved {
		if !notLost(f) {
			return nil // See replayLost.
		}
		if (f.Region == region || f.CompletesAdoption()) && f.Status == reconcile.Open {
			found = append(found, f)
		}
	}
	return found
}

func describeComparison(scan *Scan, unresolved []reconcile.Finding, region string) string {
	line := fmt.Sprintf("compared %d transactions and %d ledgers: ", scan.Transactions, scan.Books)
	if len(scan.Ended) > 0 {
		line += fmt.Sprintf("%d earlier findings closed; ", len(scan.Ended))
	}
	switch automatic := len(repairable(unresolved, region)); {
	case len(unresolved) == 0:
		return line + "no findings remain"
	case automatic == len(unresolved):
		return line + "every finding has an automatic repair"
	default:
		return line + fmt.Sprintf("%d findings remain that this command does not repair", len(unresolved)-automatic)
	}
}

// describeRepairs summarizes findings by class. A lost Kafka topic causes one finding for each slot.
func describeRepairs(findings []reconcile.Finding, region string) (lines []string) {
	counts := map[reconcile.Class]int{}
	for _, f := range findings {
		if f.CompletesAdoption() {
			lines = append(lines, fmt.Sprintf("unblocking account %q in %s, which is now equal in all regions", f.Account, f.Region))
			continue
		}
		counts[f.Class]++
	}
	for _, class := range slices.Sorted(maps.Keys(counts)) {
		if class == reconcile.Unpublished {
			lines = append(lines, fmt.Sprintf("publishing the events of %d slots again from the journal, because the Kafka topic of %s lacks them (%s); this is expected if its Kafka has lost its disks",
				counts[class], region, class))
		} else {
			lines = append(lines, fmt.Sprintf("repairing %d findings of class %s in %s automatically (docs/reference/drift-classes.md)", counts[class], class, region))
		}
	}
	return lines
}

// repair only reports a failure, because the next scan decides whether a finding remains. It returns one that needs a person.
func (r *RecoveryRun) repair(ctx context.Context, unresolved []reconcile.Finding) error {
	findings := repairable(unresolved, r.req.Region)
	if len(findings) == 0 {
		return nil
	}
	if i := slices.IndexFunc(findings, func(f reconcile.Finding) bool { return f.Region == r.req.Region && rewritesData(&f) }); i >= 0 {
		if err := r.mode.permitChange(ctx, describeRepair(&findings[i])); err != nil {
			return err
		}
	}
	for _, line := range describeRepairs(findings, r.req.Region) {
		r.progress(line)
	}
	var ids []string
	for _, f := range findings {
		ids = append(ids, f.ID)
	}
	_, err := r.s.drift.Repair(ctx, r.actor, RepairRequest{IDs: ids, Reason: r.req.Reason})
	if remedy := reconcile.RejectedValue(err); remedy != "" {
		return fail(Incomplete, Action{Kind: RecoverRegion, Region: r.req.Region}, "a table in %s does not take a restored row: %s", r.req.Region, remedy)
	}
	if err != nil {
		r.progress("not all were repaired" + because(err))
	}
	return nil
}
