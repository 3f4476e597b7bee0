package control

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/coordinator/internal/text"
	"github.com/lockstep-tx/lockstep/coordinator/mutant"
	"github.com/lockstep-tx/lockstep/region/reconcile"
	"github.com/lockstep-tx/lockstep/region/registry"
)

// ScanRequest describes a drift scan.
type ScanRequest struct {
	// The scan covers the transactions that finished between SinceMillis and SettleMillis ago.
	SinceMillis  int64 `json:"since_ms,omitempty"`
	SettleMillis int64 `json:"settle_ms,omitempty"`
	// StaleAfterMillis is the age at which an unreplicated record becomes a finding. 0 means never.
	StaleAfterMillis int64 `json:"stale_after_ms,omitempty"`
	// Without lists permanently lost regions to leave out. It is audited with Reason.
	Without            []string `json:"without,omitempty"`
	Reason             string   `json:"reason,omitempty"`
	ExcludeParticipant []string `json:"exclude_participant,omitempty"`
	// Incremental compares only the replicated accounts that changed within SinceMillis.
	Incremental bool `json:"incremental,omitempty"`
	// fitRetention shortens the window to what the journals keep. It is for callers whose user cannot choose one.
	fitRetention bool
	// skipHistoryTables is for a scan that only judges whether a region may serve.
	skipHistoryTables bool
}

// DefaultScanRequest returns a scan of the last hour.
func DefaultScanRequest() ScanRequest {
	return ScanRequest{SinceMillis: time.Hour.Milliseconds(), SettleMillis: time.Second.Milliseconds(), StaleAfterMillis: (10 * time.Minute).Milliseconds()}
}

// awaitReplicas is how long a scan waits for postings that are being replicated.
const awaitReplicas = 5 * time.Second

// Scan is the result of a drift scan.
type Scan struct {
	*reconcile.Report
	// Ended lists the earlier findings that no longer apply.
	Ended []reconcile.Finding `json:"ended,omitempty"`

	// took is the duration of the scan, which is no replication lag.
	took     time.Duration
	from, to int64
}

func (s Drift) reconciler(ctx context.Context, a Actor) (*reconcile.Reconciler, error) {
	ctx, cancel := s.within(ctx)
	defer cancel()
	dep, err := s.Arbiter.Deployment(ctx)
	if err != nil {
		return nil, err
	}
	owners, err := s.Arbiter.Owners(ctx)
	if err != nil {
		return nil, err
	}
	table, err := registry.Load(ctx, s.Arbiter)
	if err != nil {
		return nil, err
	}
	r := &reconcile.Reconciler{
		Ask: s.Regions.WithLimits(time.Minute, adminclient.MaxScanBytes), HTTP: s.participants(30 * time.Second),
		Regions: dep.Regions, Table: table, Owners: owners, ReadOwners: s.owners,
		Audit: func(ctx context.Context, description, id string) error {
			return s.Audit(ctx, a, "drift over", description, id)
		},
	}
	r.SettledTo = func(ctx context.Context) int64 { return settledTo(s.askRegions(ctx, r.Regions)) }
	r.DropRemoved(dep.Removed)
	if leftOut := slices.DeleteFunc(slices.Clone(s.leftOut), dep.WasRemoved); len(leftOut) > 0 {
		return r, r.LeaveOut(leftOut...)
	}
	return r, nil
}

// scanner returns a reconciler with the request's settings.
func (s Drift) scanner(ctx context.Context, a Actor, req ScanRequest) (*reconcile.Reconciler, error) {
	r, err := s.reconciler(ctx, a)
	if err != nil {
		return nil, err
	}
	r.StaleAfter = millis(req.StaleAfterMillis)
	for _, name := range req.ExcludeParticipant {
		p := r.Table.Named(name)
		if p == nil {
			return nil, invalid("exclude_participant", "%q is not registered", name)
		}
		for _, database := range p.Databases() {
			r.Excluded = append(r.Excluded, database.Name)
		}
	}
	left, err := s.spared(ctx)
	if err != nil {
		return nil, err
	}
	r.Excluded = append(r.Excluded, left.unchecked...)
	if len(req.Without) > 0 {
		if err := r.LeaveOut(req.Without...); err != nil {
			return nil, invalid("without", "%w", err)
		}
	}
	return r, nil
}

// beginScan authorizes a scan and audits the regions that it leaves out.
func (s Drift) beginScan(ctx context.Context, a Actor, req ScanRequest, act string) (*reconcile.Reconciler, error) {
	if err := authorize(a); err != nil {
		return nil, err
	}
	if len(req.Without) > 0 && strings.TrimSpace(req.Reason) == "" {
		return nil, invalid("reason", "the audit requires a reason for leaving out a region")
	}
	r, err := s.scanner(ctx, a, req)
	if err != nil || len(req.Without) == 0 {
		return r, err
	}
	return r, s.Audit(ctx, a, act, fmt.Sprintf("without %s: %s", strings.Join(req.Without, ", "), req.Reason), "")
}

// Scan compares the regions and the participants once, and stores the findings.
func (s Drift) Scan(ctx context.Context, a Actor, req ScanRequest) (*Scan, error) {
	r, err := s.beginScan(ctx, a, req, "drift look")
	if err != nil {
		return nil, err
	}
	r.Concurrent = true
	r.Incremental = req.Incremental
	r.SkipHistoryTables = req.skipHistoryTables
	if req.fitRetention {
		kept := s.journalRetention(ctx)
		r.JournalsReach, req.SinceMillis = reach(kept.records), kept.fit(req.SinceMillis)
	}
	r.AwaitReplicas = awaitReplicas
	now := time.Now()
	out := &Scan{from: now.UnixMilli() - req.SinceMillis, to: now.UnixMilli() - req.SettleMillis}
	if out.Report, err = r.Detect(ctx, out.from, out.to); err != nil {
		return nil, err
	}
	if out.Findings, err = reconcile.Save(ctx, s.Arbiter, out.Findings, now); err != nil {
		return nil, err
	}
	if out.Ended, err = r.Ended(ctx, s.Arbiter, time.Now()); err != nil {
		out.Skipped = append(out.Skipped, "recheck of earlier findings: "+err.Error())
	}
	out.took = time.Since(now)
	return out, nil
}

// Findings lists the unresolved findings, or all of them.
func (s Drift) Findings(ctx context.Context, all bool) ([]reconcile.Finding, error) {
	list, err := reconcile.List(ctx, s.Arbiter)
	return append([]reconcile.Finding{}, slices.DeleteFunc(list, func(f reconcile.Finding) bool { return !all && !f.Stands() })...), err
}

// differences leaves out the findings about what can never be compared, and about history tables.
// They stay in the status, but no recovery or pause could resolve them.
func differences(findings []reconcile.Finding) []reconcile.Finding {
	return slices.DeleteFunc(findings, func(f reconcile.Finding) bool { return f.Class == reconcile.NotCompared || f.HistoryTable != "" })
}

// FindFinding returns the finding with an id.
func FindFinding(list []reconcile.Finding, id string) (*reconcile.Finding, error) {
	if i := slices.IndexFunc(list, func(f reconcile.Finding) bool { return f.ID == id }); i >= 0 {
		return &list[i], nil
	}
	return nil, fail(NotFound, Action{Kind: ListAllFindings}, "no finding %q", id)
}

// Verdict returns nil if a scan compared everything that it can, and no finding is unresolved, including those of earlier scans.
// A correct deployment may have limits, which Excluded lists and RequireComplete refuses.
func (scan *Scan) Verdict(unresolved []reconcile.Finding) error {
	var problems []error
	var next Action
	add := func(kind ActionKind, format string, args ...any) {
		if problems = append(problems, fmt.Errorf(format, args...)); len(problems) == 1 {
			next.Kind = kind
		}
	}
	same := func(s string) string { return s }
	if len(unresolved) > 0 && !mutant.On(mutant.VerifyIgnoresFindings) {
		add(PlanRepairs, "%d findings are unresolved: %s", len(unresolved), text.First(unresolved, func(f reconcile.Finding) string {
			return fmt.Sprintf("%s %s in %s is %s", f.ID, f.Class, f.Region, f.Status)
		}))
	}
	if len(scan.Unread) > 0 {
		add(ListParticipants, "these participants cannot be compared: %s. To verify the rest, pass --exclude-participant NAME", text.First(scan.Unread, same))
	}
	if len(scan.Skipped) > 0 {
		add(ShowStatus, "not everything was compared: %s", text.First(scan.Skipped, same))
	}
	if oldest, ok := scan.OldestInFlight(); ok && time.Since(oldest)-scan.took >= lagMax {
		add(ShowStatus, "%d records or postings were not compared, because they are still replicating; the oldest is from %s", scan.Open, oldest.UTC().Format(time.RFC3339))
	}
	if len(problems) == 0 {
		return nil
	}
	return &Error{Code: Conflict, Err: errors.Join(problems...), Action: next}
}

// RequireComplete fails if a scan has excluded any data.
func (scan *Scan) RequireComplete() error {
	if excluded := scan.Excluded(); len(excluded) > 0 {
		return fail(Conflict, Action{Kind: ShowStatus}, "not everything was compared: %s", text.First(excluded, text.Escape))
	}
	return nil
}

// CheckRegistered fails if TCC branches in a scan's period ran at unregistered participants. No scan compares those.
func (s Drift) CheckRegistered(ctx context.Context, scan *Scan) error {
	r, err := s.reconciler(ctx, Actor{})
	if err != nil {
		return err
	}
	hosts := map[string]bool{}
	for _, region := range r.Regions {
		if slices.Contains(scan.LeftOut, region) {
			continue
		}
		for at := scan.from; at != 0 && at < scan.to; {
			var page reconcile.FinishedAnswer
			raw, err := r.Ask.Get(ctx, region, fmt.Sprintf("/v1/drift/finished?from=%d&to=%d", at, scan.to))
			if err == nil {
				err = json.Unmarshal(raw, &page)
			}
			if err != nil {
				return fmt.Errorf("list the finished transactions of %s: %w", region, err)
			}
			for _, tx := range page.List {
				for _, b := range tx.Branches {
					if p, _ := r.Table.Split(b.URL); p == nil && !b.TryFailed { // A wrong address fails its try, and leaves nothing to compare.
						hosts[text.Host(b.URL)] = true
					}
				}
			}
			at = page.Next
		}
	}
	if len(hosts) == 0 {
		return nil
	}
	return fail(Conflict, Action{Kind: ListParticipants}, "unregistered participants were not compared: %s. Register them, or pass --registered-only", text.First(slices.Sorted(maps.Keys(hosts)), text.Escape))
}
