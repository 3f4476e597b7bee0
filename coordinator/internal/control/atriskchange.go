package control

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/failover"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// AtRiskRequest changes the at-risk policy of every slot that was failed over from a region.
type AtRiskRequest struct {
	From   string      `json:"from"`
	AtRisk slot.Policy `json:"at_risk"`
	Cap    int64       `json:"cap,omitempty"`
	Reason string      `json:"reason"`
	// ConfirmRegion repeats From. It is required if accounts may spend more than before.
	ConfirmRegion string `json:"confirm_region,omitempty"`
	// Approve only records an approval for another admin.
	Approve bool `json:"approve,omitempty"`
	DryRun  bool `json:"dry_run,omitempty"`
	// BreakGlass is as in Consent.
	BreakGlass string `json:"-"`
}

// ChangeAtRisk writes the policy to the arbiter and then to the participants, and reads both back. It is safe to repeat.
//
// The policy only decides whether a new try may debit a promoted account. Changing it is safe because:
//
//  1. No epoch, seal, hold or decision changes. A refusal by the policy never proves an abort, so a try that succeeds
//     later contradicts nothing.
//  2. The arbiter is written by compare-and-swap, so a concurrent recovery or failover is never undone.
//  3. A participant changes only an existing policy at the same epoch, and keeps its counters (barrier.ChangePolicy).
//     An account's debits under limit therefore never exceed the highest cap. Debits under allow are not counted.
//  4. A participant receives only a policy that was authorized and audited. Allowing more needs a failover's approval.
//  5. Nothing changes until every participant has adopted the slots, so no adoption can bring the old policy back.
//
// Requests carry no order. After an interrupted or concurrent change, a participant may enforce the other authorized policy.
// Status reports that as critical, and repeating the change repairs it.
func (s Failovers) ChangeAtRisk(ctx context.Context, a Actor, req AtRiskRequest) (*AtRisk, error) {
	risk := slot.Risk{Policy: req.AtRisk, Cap: req.Cap}
	if err := cmp.Or(authorize(a), checkRisk(risk), checkReason(req.Reason)); err != nil {
		return nil, err
	}
	owners, failed, err := s.ownersAtRisk(ctx, req.From)
	if err != nil {
		return nil, err
	}
	slots := owners.AtRisk()[failed]
	if len(slots) == 0 {
		return nil, fail(Conflict, Action{Kind: ShowStatus}, "no account from %s is under an at-risk policy; nothing was changed", req.From)
	}
	homes, err := s.accounts.promotedHomes(ctx, owners, slots)
	if err != nil {
		return nil, err
	}
	for _, home := range homes {
		if err := s.accounts.checkEnforced(ctx, home, risk, s.Timeout); err != nil && !errors.Is(err, errOtherPolicy) {
			return nil, fail(Unavailable, Action{Kind: ShowStatus}, "participant %s: %w; nothing was changed", home.name, err)
		}
	}
	var changes []arbiter.Change
	before, loosens, stricter, unrecovered := map[string]bool{}, false, 0, owners.Unrecovered()
	for _, n := range slots {
		changed := owners[n].WithRisk(failed, risk, unrecovered)
		changes = append(changes, arbiter.Change{Slot: n, From: owners[n], To: changed})
		before[RiskText(owners[n].Risk)] = true
		loosens = loosens || risk.Allowance() > owners[n].Risk.Allowance()
		if changed.Risk != risk {
			stricter++
		}
	}
	out := &AtRisk{Risk: risk, Slots: len(slots), Refuses: Refusals(req.From, risk)}
	if stricter > 0 {
		out.Refuses += fmt.Sprintf(" However, %d of the slots keep the stricter policy of another unrecovered region.", stricter)
	}
	if req.DryRun {
		return out, nil
	}
	description := fmt.Sprintf("%d slots from %s: %s (was %s): %s", len(slots), req.From, RiskText(risk), strings.Join(slices.Sorted(maps.Keys(before)), "; "), req.Reason)
	if loosens || req.Approve {
		if description, err = s.consentToRisk(ctx, a, req, changes, description); err != nil {
			return nil, err
		}
	}
	if req.Approve {
		return out, nil
	}
	if err := s.audited(ctx, a, "at-risk", description, func() error { return s.applyRisk(ctx, req.From, owners, changes) }); err != nil {
		return nil, fail(Incomplete, Action{Kind: Repeat}, "the policy may be changed only in part; fix the cause and set it again: %w", err)
	}
	return out, nil
}

func checkReason(reason string) error {
	if strings.TrimSpace(reason) == "" || len(reason) > 500 {
		return invalid("reason", "the audit requires a reason of 1 to 500 bytes")
	}
	return nil
}

// ownersAtRisk returns the owners and the failed region's index.
func (s Failovers) ownersAtRisk(ctx context.Context, failed string) (*slot.Map, int, error) {
	dep, owners, err := s.membership(ctx)
	if err != nil {
		return nil, 0, err
	}
	if slices.ContainsFunc(owners[:], func(o slot.Owner) bool { return o.Status == slot.Taken }) {
		return nil, 0, fail(Busy, resumeOrAbort, "a failover is in progress")
	}
	return owners, dep.Index(failed), knownRegions(dep, failed)
}

// consentToRisk applies the failover policy to a change, or records an approval of it. It adds the approver to description.
func (s Failovers) consentToRisk(ctx context.Context, a Actor, req AtRiskRequest, changes []arbiter.Change, description string) (_ string, err error) {
	if req.ConfirmRegion != req.From {
		return "", fail(ConsentRequired, Action{}, "repeat the failed region's name to let its accounts spend more; nothing was changed").in("confirm_region")
	}
	p := &FailoverPlan{Plan: failover.Plan{Kind: "at-risk", From: req.From, Why: description, Loss: &failover.Loss{Risk: slot.Risk{Policy: req.AtRisk, Cap: req.Cap}}}}
	for _, change := range changes {
		p.Plan.Slots = append(p.Plan.Slots, change.Slot)
		p.Plan.Loss.Epochs = append(p.Plan.Loss.Epochs, change.To.Epoch)
	}
	p.Hash = shortHash(&p.Plan)
	if p.Policy, err = s.Policy(ctx); err != nil {
		return "", err
	}
	if req.Approve {
		_, err := s.approve(ctx, a, p, "", "at-risk policy of "+description)
		return description, err
	}
	if p.Approvals, err = s.approvals(ctx, p.Hash, ""); err != nil {
		return "", err
	}
	err = s.checkPolicy(a, p, req.BreakGlass)
	if CodeOf(err) == ApprovalRequired {
		err = fail(ApprovalRequired, Action{}, "this deployment requires another authenticated admin to approve the same policy and cap first; nothing was changed")
	}
	return p.Plan.Why, err
}

func (s Failovers) applyRisk(ctx context.Context, failed string, owners *slot.Map, changes []arbiter.Change) error {
	writeCtx, cancel := s.within(ctx)
	defer cancel()
	if err := s.changeOwners(writeCtx, changes); err != nil {
		return err
	}
	byRisk := map[slot.Risk][]int{}
	for _, change := range changes {
		byRisk[change.To.Risk] = append(byRisk[change.To.Risk], change.Slot)
	}
	var failures error
	for risk, slots := range byRisk {
		homes, err := s.accounts.promotedHomes(ctx, owners, slots)
		failures = errors.Join(failures, err)
		for _, home := range homes {
			if err := s.enforce(ctx, home, risk); err != nil {
				failures = errors.Join(failures, fmt.Errorf("participant %s: %w", home.name, err))
			}
		}
	}
	now, index, err := s.ownersAtRisk(ctx, failed)
	if err == nil && slices.ContainsFunc(now.AtRisk()[index], func(n int) bool { return !slices.Contains(byRisk[now[n].Risk], n) }) {
		err = errors.New("another operator changed the policy at the same time")
	}
	return errors.Join(failures, err)
}

func (s Failovers) enforce(ctx context.Context, home promotedHome, risk slot.Risk) error {
	ctx, cancel := s.within(ctx)
	defer cancel()
	body, err := json.Marshal(map[string]any{"slots": home.slots, "risk": risk.Policy, "cap": risk.Cap})
	if err != nil {
		return err
	}
	if _, err := s.callParticipant(ctx, http.MethodPost, home.endpoint, policyPath, body); err != nil {
		return err
	}
	return s.accounts.checkEnforced(ctx, home, risk, s.Timeout)
}
