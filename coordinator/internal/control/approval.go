package control

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/region/failover"
	"github.com/lockstep-tx/lockstep/region/survival"
)

const (
	policyTable, policyKey = "policy", "failover"
	// approvalTable has one row for each approver, so it stays small.
	approvalTable = "approval"
	// ApprovalLifetime is how long an approval can be used.
	ApprovalLifetime = 15 * time.Minute
)

// Policy holds the deployment's requirements for a forced failover.
type Policy struct {
	// RequireApproval requires a second admin to approve the plan.
	RequireApproval bool `json:"require_approval"`
	// MFAWithinMillis, if not 0, is the longest time since the caller's multi-factor login.
	MFAWithinMillis int64 `json:"mfa_within_ms"`
}

// Approval is an admin's consent to another admin's failover.
type Approval struct {
	Who  string `json:"who"`
	Plan string `json:"plan"`
	// Evidence is the statement about fencing, which the plan's hash leaves out.
	Evidence failover.Evidence `json:"evidence"`
	AtMillis int64             `json:"at"`
	// Subject identifies an approver who signed in with OIDC, even after a change of name.
	Subject string `json:"subject,omitempty"`
}

// Policy reads the policy.
func (s deployment) Policy(ctx context.Context) (p Policy, err error) {
	err = s.readRow(ctx, policyTable, policyKey, &p)
	return p, err
}

// SetPolicy requires direct access to the arbiter. Otherwise one admin could lift the requirement of a second.
func (s Failovers) SetPolicy(ctx context.Context, a Actor, p Policy) error {
	if !a.Direct {
		return fail(Forbidden, Action{}, "the failover policy can only be changed with credentials for the arbiter")
	}
	if p.MFAWithinMillis < 0 {
		return invalid("mfa_within", "must not be negative")
	}
	readCtx, cancel := s.within(ctx)
	defer cancel()
	if roster, _, err := s.Arbiter.Roster(readCtx); err != nil {
		return fail(Unavailable, checkArbiter, "%w", err)
	} else if roster.Phase != survival.Off && p != (Policy{}) {
		return fail(Conflict, Action{Kind: ShowStatus}, "the coordinators run with --survive region, and this policy would stop their failovers; nothing was changed; leave that mode first")
	}
	return s.audited(ctx, a, "policy", fmt.Sprintf("approval required: %t, multi-factor login within: %v", p.RequireApproval, millis(p.MFAWithinMillis)), func() error {
		return s.writeRow(ctx, policyTable, policyKey, p)
	})
}

// approvals returns the unexpired approvals of a plan.
func (s Failovers) approvals(ctx context.Context, hash string, evidence failover.Evidence) (out []Approval, err error) {
	ctx, cancel := s.within(ctx)
	defer cancel()
	rows, err := s.Arbiter.List(ctx, approvalTable, "")
	for _, row := range rows {
		var a Approval
		if err := json.Unmarshal(row.Value, &a); err != nil {
			return nil, fmt.Errorf("the approval of %s: %w", row.Key, err)
		}
		if a.Plan == hash && a.Evidence == evidence && time.Since(time.UnixMilli(a.AtMillis)) < ApprovalLifetime {
			out = append(out, a)
		}
	}
	return out, err
}

// ApproveFailover evaluates every guard and records the actor's approval of the plan. It starts nothing.
func (s Failovers) ApproveFailover(ctx context.Context, a Actor, req FailoverRequest, consent Consent, planned func(*FailoverPlan)) (*Approval, error) {
	if consent.Plan == AnyPlan {
		return nil, invalid("plan", "an approval must name the plan's hash")
	}
	p, err := s.consentedPlan(ctx, a, req, consent, planned)
	if err != nil {
		return nil, err
	}
	return s.approve(ctx, a, p, req.evidence(), fmt.Sprintf("failover of %d slots from %s to %s, plan %s: %s", len(p.Plan.Slots), req.From, req.To, p.Hash, req.Why))
}

func (s Failovers) approve(ctx context.Context, a Actor, p *FailoverPlan, evidence failover.Evidence, description string) (*Approval, error) {
	if !s.authenticated(a) {
		return nil, fail(Forbidden, Action{}, "an approval requires an authenticated name; nothing was written")
	}
	if err := p.checkMFA(a); err != nil {
		return nil, err
	}
	approval := &Approval{Who: s.nameOf(a), Subject: a.Subject, Plan: p.Hash, Evidence: evidence, AtMillis: time.Now().UnixMilli()}
	return approval, s.audited(ctx, a, "approve", description, func() error {
		return s.writeRow(ctx, approvalTable, approval.Who, approval)
	})
}

func (s Failovers) authenticated(a Actor) bool {
	return a.Authenticated || a.Direct && s.Arbiter.Caller != ""
}

func (p *FailoverPlan) checkMFA(a Actor) error {
	if within := millis(p.Policy.MFAWithinMillis); within > 0 && time.Since(a.MFAAt) > within {
		return fail(MFARequired, Action{}, "this deployment requires a multi-factor login within the last %v for a failover; sign in again in the console; nothing was written", within)
	}
	return nil
}

// checkPolicy enforces the policy, and adds the approver or the override to the plan's reason.
func (s Failovers) checkPolicy(a Actor, p *FailoverPlan, breakGlass string) error {
	if breakGlass != "" && a.Direct {
		p.Plan.Why += " (POLICY OVERRIDDEN: " + breakGlass + ")"
		return nil
	}
	if err := p.checkMFA(a); err != nil || !p.Policy.RequireApproval {
		return err
	}
	i := slices.IndexFunc(p.Approvals, func(approval Approval) bool {
		return approval.Who != s.nameOf(a) && (a.Subject == "" || approval.Subject != a.Subject)
	})
	if i < 0 || !s.authenticated(a) {
		return fail(ApprovalRequired, Action{}, "this deployment requires two authenticated admins for a failover, and no other admin has approved plan %s with this fencing; nothing was written", p.Hash)
	}
	p.Plan.Why += " (approved by " + p.Approvals[i].Who + ")"
	return nil
}
