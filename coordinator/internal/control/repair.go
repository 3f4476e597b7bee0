package control

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/text"
	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/reconcile"
)

// After a restore, millions of branches may need the same repair. From RepairGroupMin on, up to RepairGroupMax share their audit lines.
const RepairGroupMin, RepairGroupMax = 20, 200

// RepairRequest repairs the findings that have a source of truth.
type RepairRequest struct {
	// IDs limits the repair to these findings.
	IDs         []string `json:"ids,omitempty"`
	PauseMillis int64    `json:"pause_ms,omitempty"`
	// Reason is optional, and is written to the audit.
	Reason string `json:"reason,omitempty"`
}

// Repair returns the findings that it tried, also after a failure. Only an audit that cannot be written stops the other repairs.
func (s Drift) Repair(ctx context.Context, a Actor, req RepairRequest) ([]reconcile.Finding, error) {
	if err := authorize(a); err != nil {
		return nil, err
	}
	if err := s.checkRepairable(ctx, req.IDs); err != nil {
		return nil, err
	}
	r, err := s.reconciler(ctx, a)
	if err != nil {
		return nil, err
	}
	if req.Reason != "" {
		if err := s.Audit(ctx, a, "drift repair", text.Shorten(req.Reason, 500), ""); err != nil {
			return nil, err
		}
	}
	tried, err := s.repair(ctx, a, r, req)
	if err != nil {
		return tried, fail(Incomplete, Action{Kind: ScanDrift}, "%w", err)
	}
	return tried, nil
}

func (s Drift) checkRepairable(ctx context.Context, ids []string) error {
	if len(ids) == 0 {
		return nil
	}
	all, err := s.Findings(ctx, true)
	if err != nil {
		return err
	}
	for _, id := range ids {
		f, err := FindFinding(all, id)
		if err != nil {
			return err
		}
		if f.Status != reconcile.Open {
			return fail(Conflict, Action{Kind: ShowFinding, ID: id}, "finding %s is %s, so it has no automatic repair; nothing was changed", id, f.Status)
		}
	}
	return nil
}

// repair continues while it makes progress, because a finding can stand for others that were too many to list.
func (s Drift) repair(ctx context.Context, a Actor, r *reconcile.Reconciler, req RepairRequest) (tried []reconcile.Finding, failed error) {
	seen := map[string]bool{}
	for progress := true; progress; {
		all, err := reconcile.List(ctx, s.Arbiter)
		if err != nil {
			return tried, errors.Join(failed, err)
		}
		plan := slices.DeleteFunc(reconcile.Plan(all), func(f reconcile.Finding) bool {
			return seen[f.ID] && f.Rest == "" || len(req.IDs) > 0 && !slices.Contains(req.IDs, f.ID)
		})
		for progress = false; len(plan) > 0; {
			group := plan[:groupSize(plan)]
			plan = plan[len(group):]
			done, err, fatal := s.repairGroup(ctx, a, r, group, millis(req.PauseMillis))
			tried, failed = append(tried, done...), errors.Join(failed, err)
			if fatal != nil {
				return tried, errors.Join(failed, fatal)
			}
			for _, f := range done {
				seen[f.ID] = true
			}
			progress = progress || err == nil
		}
	}
	return tried, failed
}

// groupSize returns how many of the first repairs share their audit lines.
func groupSize(plan []reconcile.Finding) int {
	n, first := 1, &plan[0]
	for n < min(len(plan), RepairGroupMax) && plan[n].Class == first.Class && plan[n].Region == first.Region && plan[n].Participant == first.Participant && plan[n].Rest == first.Rest {
		n++
	}
	if n < RepairGroupMin {
		return 1
	}
	return n
}

// repairGroup writes one audit line before its repairs and one after. fatal means that ctx has ended or the audit cannot be written.
func (s Drift) repairGroup(ctx context.Context, a Actor, r *reconcile.Reconciler, group []reconcile.Finding, pause time.Duration) (tried []reconcile.Finding, failed, fatal error) {
	if ctx.Err() != nil {
		return nil, nil, ctx.Err()
	}
	first := &group[0]
	if err := s.uncoverForRepair(ctx, a, first); err != nil {
		return nil, err, nil
	}
	subject, how := fmt.Sprintf("%s %s in %s: ", first.Class, first.ID, first.Region), text.Shorten(first.Repair, 300)
	if len(group) > 1 {
		var names []string
		for i := range group {
			names = append(names, strings.TrimSpace(group[i].Gid+" "+group[i].Branch))
		}
		subject = fmt.Sprintf("%s at %s in %s, %d findings from %s on: ", first.Class, first.Participant, first.Region, len(group), first.ID)
		how += ": " + strings.Join(names, ", ")
	}
	if err := s.Audit(ctx, a, "drift apply", subject+how, first.ID); err != nil {
		return nil, nil, err
	}
	repaired := 0
	for _, f := range group {
		failed = errors.Join(failed, r.Apply(ctx, s.Arbiter, &f, time.Now()))
		if tried = append(tried, f); f.Status == reconcile.Repaired {
			repaired++
		}
		if delay.Sleep(ctx, pause) != nil || ctx.Err() != nil {
			break
		}
	}
	outcome := "done"
	if failed != nil {
		outcome = "not done: " + failed.Error()
	}
	if len(group) > 1 {
		outcome = fmt.Sprintf("%d of %d %s", repaired, len(group), outcome)
	}
	return tried, failed, s.Audit(ctx, a, "drift applied", subject+text.Shorten(outcome, 300), first.ID)
}

// DecideRequest records an operator's decision on a finding that needs manual review.
type DecideRequest struct {
	ID string `json:"id"`
	// Decision is accept, confirm, cancel or again.
	Decision string `json:"decision"`
	// Alike applies the decision to all quarantined findings with the same class, region and participant.
	Alike  bool   `json:"alike,omitempty"`
	Reason string `json:"reason"`
	DryRun bool   `json:"dry_run,omitempty"`
}

// Decided is the result of Decide.
type Decided struct {
	Finding reconcile.Finding `json:"finding"`
	// Description is the audit's text.
	Description string `json:"description"`
	// Done of Tried findings were decided.
	Done  int `json:"done"`
	Tried int `json:"tried"`
}

// Decide carries out a decision. With Incomplete it also returns the partial result.
func (s Drift) Decide(ctx context.Context, a Actor, req DecideRequest) (*Decided, error) {
	if err := authorize(a); err != nil {
		return nil, err
	}
	if strings.TrimSpace(req.Reason) == "" {
		return nil, invalid("reason", "it says nothing")
	}
	r, err := s.reconciler(ctx, a)
	if err != nil {
		return nil, err
	}
	all, err := s.Findings(ctx, true)
	if err != nil {
		return nil, err
	}
	f, err := FindFinding(all, req.ID)
	if err != nil {
		return nil, err
	}
	next := Action{Kind: ShowFinding, ID: req.ID}
	if err := f.Allows(req.Decision); err != nil && req.DryRun { // A real attempt is refused below, so that the audit records it.
		return nil, fail(Conflict, next, "%w", err)
	}
	decision := reconcile.Decision{What: req.Decision, Reason: req.Reason, Who: s.nameOf(a), At: time.Now().UnixMilli()}
	out := &Decided{Description: fmt.Sprintf("%s %s in %s: %s: %s: %s", f.Class, f.ID, f.Region, req.Decision, req.Reason, text.Shorten(f.Text, 200))}
	decide := func() error {
		err := s.decideOne(ctx, a, r, f, decision)
		if out.Tried = 1; err == nil {
			out.Done = 1
		}
		return err
	}
	if req.Alike {
		list := append([]*reconcile.Finding{f}, f.Alike(all, req.Decision)...)
		out.Description, next = fmt.Sprintf("%s at %s in %s: %d findings from %s on: %s: %s", f.Class, f.Participant, f.Region, len(list), f.ID, req.Decision, req.Reason), Action{Kind: ListFindings}
		decide = func() error { return s.decideAlike(ctx, a, r, list, decision, out) }
	}
	if !req.DryRun {
		err = s.audited(ctx, a, "drift decide", out.Description, decide)
	}
	if out.Finding = *f; err != nil {
		return out, fail(Incomplete, next, "%w", err)
	}
	return out, nil
}

func (s Drift) decideOne(ctx context.Context, a Actor, r *reconcile.Reconciler, f *reconcile.Finding, d reconcile.Decision) error {
	if changesData := d.What != reconcile.Accept && f.Allows(d.What) == nil; changesData {
		if err := s.uncoverForRepair(ctx, a, f); err != nil {
			return err
		}
	}
	return r.Decide(ctx, s.Arbiter, f, d)
}

// decideAlike continues after a failure. The findings that fail stay quarantined.
func (s Drift) decideAlike(ctx context.Context, a Actor, r *reconcile.Reconciler, list []*reconcile.Finding, d reconcile.Decision, out *Decided) (failed error) {
	first, tried := list[0], map[string]bool{}
	for len(list) > 0 {
		for _, f := range list {
			if ctx.Err() != nil {
				return errors.Join(failed, ctx.Err())
			}
			tried[f.ID] = true
			out.Tried++
			if err := s.decideOne(ctx, a, r, f, d); err != nil {
				failed = errors.Join(failed, fmt.Errorf("%s: %w", f.ID, err))
			} else {
				out.Done++
			}
		}
		if d.What == reconcile.Accept { // Unlisted findings are accepted with the one that stands for them.
			break
		}
		more, err := r.NextAlike(ctx, s.Arbiter, first, d.What, time.Now())
		if err != nil {
			return errors.Join(failed, err)
		}
		list = slices.DeleteFunc(more, func(f *reconcile.Finding) bool { return tried[f.ID] })
	}
	return failed
}
