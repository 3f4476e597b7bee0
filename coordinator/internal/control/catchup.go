package control

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/coordinator/internal/definitions"
	"github.com/lockstep-tx/lockstep/coordinator/internal/participantstore"
	"github.com/lockstep-tx/lockstep/coordinator/internal/text"
	"github.com/lockstep-tx/lockstep/region/reconcile"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// CatchUp copies the account definitions to a new or restored region, waits until it has applied the other regions' history,
// and compares its accounts with theirs. wait limits how long a step may make no progress.
func (s Membership) CatchUp(ctx context.Context, a Actor, region string, wait time.Duration, progress func(string)) error {
	if err := authorize(a); err != nil {
		return err
	}
	dep, owners, err := s.membership(ctx)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(owners[:], func(o slot.Owner) bool { return o.LostBy(dep.Index(region)) != 0 }) {
		return fail(RecoveryIncomplete, Action{Kind: ShowStatus}, "recovery from the failover of %s is incomplete; if it was restored from a backup, run lockstep region abandon first", region)
	}
	awaitReplicas := func() error {
		if ownedBy(owners, region) > 0 {
			return nil
		}
		return s.registry.awaitReplicas(ctx, a, region, wait, progress)
	}
	if err := awaitReplicas(); err != nil { // A restored database refuses the account definitions until it is recovered.
		return err
	}
	if err := s.refill(ctx, a, region, s.copyAccounts, wait, progress); err != nil {
		return err
	}
	if err := awaitReplicas(); err != nil { // A new region's coordinators may not have known its endpoints before.
		return err
	}
	if err := s.checkLostTransactions(ctx, a, region, progress); err != nil {
		return err
	}
	if err := s.copyHistoryTables(ctx, region, progress); err != nil {
		return err
	}
	progress("comparing the accounts of " + region + " with the other regions")
	req := DefaultScanRequest()
	req.SinceMillis = (10 * time.Second).Milliseconds() // Accounts are compared in full, whatever the window.
	req.fitRetention = true
	scan, err := s.drift.Scan(ctx, a, req)
	if err != nil {
		return err
	}
	if len(scan.Skipped) > 0 {
		return fail(Incomplete, Action{Kind: ScanDrift}, "region %s has caught up, but the comparison is incomplete: %s", region, strings.Join(scan.Skipped, "; "))
	}
	for _, f := range scan.Findings {
		switch {
		case f.Region != region || !f.Stands():
		case f.Class == reconcile.Invariant: // It concerns all regions alike.
			progress("needs manual review: " + f.Text)
		case f.Class == reconcile.Unpublished, f.Class == reconcile.NotCompared:
		default:
			return fail(Incomplete, Action{Kind: ListFindings}, "region %s has caught up, but differs from the others: %s %s", region, f.Class, f.Text)
		}
	}
	s.republish(ctx, a, region, progress)
	for _, note := range slices.Concat(scan.Unread, scan.Partial) {
		progress("not fully compared: " + note)
	}
	return s.markCaughtUp(ctx, region)
}

// republish repairs the findings about events that a region's Kafka topic lacks. A failure is only reported, because the journals have them.
func (s Membership) republish(ctx context.Context, a Actor, region string, progress func(string)) {
	findings, err := s.drift.Findings(ctx, false)
	var ids []string
	for _, f := range findings {
		if f.Class == reconcile.Unpublished && f.Region == region && f.Status == reconcile.Open {
			ids = append(ids, f.ID)
		}
	}
	if len(ids) > 0 {
		progress("publishing the events that the Kafka topic of " + region + " lacks")
		_, err = s.drift.Repair(ctx, a, RepairRequest{IDs: ids})
	}
	if err != nil {
		progress("the Kafka topic of " + region + " may lack older events; run lockstep drift apply" + because(err))
	}
}

// defineAccounts gives a region the account definitions that it lacks. others are the remaining members.
type defineAccounts func(ctx context.Context, region string, others []string, progress func(string)) error

// refill gives a region the accounts and the history of the others. It must have handed back its slots.
func (s Membership) refill(ctx context.Context, a Actor, region string, define defineAccounts, wait time.Duration, progress func(string)) error {
	dep, owners, err := s.membership(ctx)
	if err != nil {
		return err
	}
	if err := errors.Join(knownRegions(dep, region), notRemoved(dep, region)); err != nil {
		return err
	}
	others := otherMembers(dep, region)
	if err := s.audited(ctx, a, "region catch-up", region, func() error {
		if err := s.makeReplicas(ctx, region, owners); err != nil {
			return err
		}
		return define(ctx, region, others, progress)
	}); err != nil {
		return err
	}
	if err := s.await(ctx, wait, progress, func(ctx context.Context) (string, error) { return s.awaitPeer(ctx, others, region, true), nil }); err != nil {
		return err
	}
	return s.awaitHistory(ctx, region, others, wait, progress)
}

// lossMargin is how far before a failover the search for lost transactions begins.
const lossMargin = time.Hour

// notLost is false for a participant's posting or hold whose transaction no region knows.
func notLost(f reconcile.Finding) bool {
	return !f.IsLostTransaction()
}

// checkLostTransactions fails if participants have postings of transactions that no region knows. Such postings are in the
// surviving regions and date from before the failover, so a comparison of the restored region may not find them.
func (s Membership) checkLostTransactions(ctx context.Context, a Actor, region string, progress func(string)) error {
	lost, _, err := s.lostPostings(ctx, a, region, progress)
	if err != nil || len(lost) == 0 {
		return err
	}
	return fail(Incomplete, Action{Kind: ListFindings}, "region %s has caught up, but %d D14 findings show transactions that were lost and may be only partly posted; "+
		"the first is %s on account %s; send their original requests again (docs/runbooks/region-returned.md) and repeat the command", region, len(lost), lost[0].Gid, lost[0].Account)
}

// lostPostings searches the time before a region's last failover, and returns the unresolved findings of lost transactions.
func (s Membership) lostPostings(ctx context.Context, a Actor, region string, progress func(string), absent ...string) (_ []reconcile.Finding, complete bool, _ error) {
	history, err := s.History(ctx, "")
	if err != nil {
		return nil, false, err
	}
	var failedAt, from int64
	for _, run := range history.Runs {
		if run.Plan.Loss != nil && run.Plan.From == region && run.BegunMillis > failedAt {
			failedAt = run.BegunMillis
			from = cmp.Or(run.Plan.Loss.ReplicatedMillis, failedAt)
		}
	}
	complete = true
	if failedAt > 0 {
		progress("searching for transactions that were lost with " + region)
		r, err := s.drift.scanner(ctx, a, ScanRequest{Without: absent})
		if err != nil {
			return nil, false, err
		}
		// Only the margin may be shortened. A lost window that is older than the outcomes makes the search incomplete.
		kept, now := s.journalRetention(ctx), time.Now().UnixMilli()
		r.JournalsReach = reach(kept.records)
		from = min(from, now-kept.fit(now-from+lossMargin.Milliseconds()))
		report, err := r.Detect(ctx, from, failedAt+time.Second.Milliseconds())
		if err != nil {
			return nil, false, err
		}
		lost := slices.DeleteFunc(report.Findings, func(f reconcile.Finding) bool { // Its Kafka topic may be lost too.
			return notLost(f) && (f.Class != reconcile.Unpublished || f.Region != region)
		})
		if _, err := reconcile.Save(ctx, s.Arbiter, lost, time.Now()); err != nil {
			return nil, false, err
		}
		if _, err := r.Ended(ctx, s.Arbiter, time.Now()); err != nil {
			return nil, false, fmt.Errorf("recheck earlier findings: %w", err)
		}
		for _, note := range report.Skipped {
			complete = false
			progress("not fully searched: " + note)
		}
	}
	findings, err := s.drift.Findings(ctx, false)
	return slices.DeleteFunc(findings, notLost), complete, err
}

// awaitHistory waits until a region has every event that the other regions know of now, and has applied it to its accounts.
func (s Membership) awaitHistory(ctx context.Context, region string, others []string, wait time.Duration, progress func(string)) error {
	var goal map[string]map[int]uint64
	return s.await(ctx, wait, progress, func(ctx context.Context) (string, error) {
		r := s.region(ctx, region)
		if r.State != "up" {
			return fmt.Sprintf("waiting for the coordinators of %s: %s", region, r.Error), nil
		}
		if err := requireHistoryKept(region, r.Status); err != nil {
			return "", err
		}
		if r.Status.Returning > 0 {
			return fmt.Sprintf("%s is restoring its own history in %d slots", region, r.Status.Returning), nil
		}
		heads := map[string]map[int]uint64{}
		var total, received uint64
		for _, name := range others {
			origin := originOf(r.Status, name)
			if origin == nil || origin.HeardMillis < 0 {
				return fmt.Sprintf("waiting for %s to reach %s", region, name), nil
			}
			if len(origin.Stopped) > 0 {
				return fmt.Sprintf("slot %d from %s is stalled: %s", origin.Stopped[0].Slot, name, origin.Stopped[0].Reason), nil
			}
			heads[name] = map[int]uint64{}
			for _, chain := range origin.Slots {
				heads[name][chain.Slot] = chain.Head
				total += goal[name][chain.Slot]
				received += min(chain.Applied, goal[name][chain.Slot])
			}
		}
		switch {
		case goal == nil:
			// A heartbeat covers one partition. The next round has the heads of all of them.
			goal = map[string]map[int]uint64{}
			return "reading the other regions' positions", nil
		case len(goal) < len(others):
			goal = heads
			return "reading the other regions' positions", nil
		case received < total:
			return fmt.Sprintf("received %d of %d events", received, total), nil
		case r.Status.ApplyStuck != "":
			return Accounts{s.deployment, s.participantCalls}.awaitedStall(ctx, r.Status), nil
		}
		var applied Positions
		if err := s.Regions.Call(ctx, region, http.MethodGet, adminclient.AppliedPath, &applied); err != nil {
			return fmt.Sprintf("waiting for %s: %v", region, err), nil
		}
		var done uint64
		for _, origin := range r.Status.Origins {
			for n, seq := range goal[origin.Region] {
				done += min(applied[origin.Index][n], seq)
			}
		}
		if done < total {
			return fmt.Sprintf("applied %d of %d events to the accounts", done, total), nil
		}
		progress(fmt.Sprintf("applied all %d events to the accounts", total))
		return "", nil
	})
}

// requireHistoryKept stops for a journal that the other regions cannot fill. A seed replaces its files, which needs its machines.
func requireHistoryKept(region string, status *adminclient.RegionStatus) error {
	if status.NotKept == "" {
		return nil
	}
	return fail(Conflict, Action{}, "the journal of %[1]s lacks %[2]s, which %[3]w. Seed it: "+
		"1. Run lockstep backup create region DIR with the serve flags of a surviving region. "+
		"2. Stop the coordinators of %[1]s, and move its etcd and journal aside; keep its participants' databases. "+
		"3. Run lockstep backup restore region DIR --seed with the serve flags of %[1]s. "+
		"4. Start them, and repeat this command. See docs/backup.md", region, text.Escape(status.NotKept), errHistoryExpired)
}

// makeReplicas does nothing in a region that has slots. Its coordinators do this too, but may not have finished.
func (s Membership) makeReplicas(ctx context.Context, region string, owners *slot.Map) error {
	all, err := s.databasesToFill(ctx)
	if err != nil || ownedBy(owners, region) > 0 {
		return err
	}
	for _, p := range all {
		if p.Endpoints[region] == "" {
			continue
		}
		if err := s.makeReplica(ctx, &p, region, owners); err != nil {
			return err
		}
	}
	return nil
}

// copyAccounts gives a region the definitions of all replicated accounts. The outbox delivers only new ones.
func (s Membership) copyAccounts(ctx context.Context, region string, others []string, progress func(string)) error {
	all, databasesErr := s.databasesToFill(ctx)
	replicas, err := participantstore.LoadReplicas(ctx, s.Arbiter)
	if err := errors.Join(databasesErr, err); err != nil {
		return err
	}
	for _, p := range all {
		sources := slices.DeleteFunc(slices.Clone(others), func(source string) bool {
			return replicas.IsIncomplete(participantstore.Site{Region: source, Database: p.Name})
		})
		if len(sources) == 0 && len(others) > 0 && !replicas.IsLast(region, &p) {
			return fail(Unavailable, Action{Kind: ShowStatus}, "no current region has a complete database of %s; start the region that has", p.Name)
		}
		for _, source := range sources {
			if p.EffectivePlacement() != registry.Replicated || p.Endpoints[source] == "" {
				continue
			}
			if p.Endpoints[region] == "" {
				return fail(Conflict, Action{Kind: SetEndpoint, Participant: p.Name, Region: region}, "participant %s has no endpoint in %s", p.Name, region)
			}
			count, err := s.copyDefinitions(ctx, &p, source, region)
			if err != nil {
				return fail(Incomplete, Action{Kind: Repeat}, "copy the accounts of %s from %s to %s: %w; fix the cause and repeat the command", p.Name, source, region, err)
			}
			progress(fmt.Sprintf("copied %d account definitions of %s from %s", count, p.Name, source))
		}
	}
	return nil
}

// copyDefinitions is safe to repeat. It copies nothing for a participant that keeps no definitions.
func (s Membership) copyDefinitions(ctx context.Context, p *registry.Participant, from, to string) (count int, err error) {
	if p.EffectivePlacement() != registry.Replicated {
		return 0, nil
	}
	return definitions.Copy(ctx, s.callParticipant, p.Endpoints[from], p.Endpoints[to])
}
