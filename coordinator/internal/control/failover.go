package control

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/coordinator/internal/text"
	"github.com/lockstep-tx/lockstep/coordinator/internal/unreplicated"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/failover"
	"github.com/lockstep-tx/lockstep/region/place"
	"github.com/lockstep-tx/lockstep/region/reconcile"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// DefaultScan is how long surviving participants get to list their open transactions.
const DefaultScan = 10 * time.Second

// FailoverRequest describes a forced failover. It needs only the arbiter and the target region.
type FailoverRequest struct {
	From string `json:"from"`
	To   string `json:"to"`
	// Slots is a list such as 0-31,40. By default all of From's slots are taken.
	Slots string `json:"slots,omitempty"`
	// FencedBy is power, network, or quorum (also spelled quota). MaySpend instead accepts that From may still spend.
	FencedBy string `json:"fenced_by,omitempty"`
	MaySpend bool   `json:"may_spend,omitempty"`
	// AtRisk is block, limit or allow. Cap is the limit per account, in minor units.
	AtRisk            slot.Policy `json:"at_risk"`
	Cap               int64       `json:"cap,omitempty"`
	AlthoughItAnswers bool        `json:"although_it_answers,omitempty"`
	AlthoughUnsettled bool        `json:"although_unsettled,omitempty"`
	ScanMillis        int64       `json:"scan_ms,omitempty"`
	Why               string      `json:"why,omitempty"`
	// OnSwitch is a shell command that only the CLI supplies and runs.
	OnSwitch string `json:"-"`
}

// Check validates the request without contacting anything.
func (r *FailoverRequest) Check() error {
	switch {
	case r.From == r.To:
		return invalid("to", "it is the lost region itself")
	case r.FencedBy != "" && r.MaySpend:
		return invalid("may_spend", "it goes without --fenced-by")
	case r.FencedBy != "" && !slices.Contains([]failover.Evidence{failover.Power, failover.Network, failover.Quota}, r.evidence()):
		return invalid("fenced_by", "%q is none of power, network, quota", r.FencedBy)
	}
	if err := checkRisk(slot.Risk{Policy: r.AtRisk, Cap: r.Cap}); err != nil {
		return err
	}
	_, err := parseSlots(r.Slots)
	return err
}

// evidence returns the operator's statement about fencing, or "" if there is none.
func (r *FailoverRequest) evidence() failover.Evidence {
	switch {
	case r.MaySpend:
		return failover.MaySpend
	case r.FencedBy == "quorum":
		return failover.Quota
	}
	return failover.Evidence(r.FencedBy)
}

func (r *FailoverRequest) requireEvidence() error {
	if r.evidence() != "" {
		return nil
	}
	return fail(FencingRequired, Action{}, "say how it is known that %s spends no more (power, network, quota), or accept with --may-spend that it may", r.From).in("fenced_by")
}

// FailoverPlan is what a failover would do.
type FailoverPlan struct {
	Plan failover.Plan `json:"plan"`
	// Hash identifies the slots and the exposure. Consent refers to it.
	Hash     string    `json:"hash"`
	Exposure *Exposure `json:"exposure"`
	// Refuses says which payments the at-risk policy refuses.
	Refuses string `json:"refuses,omitempty"`
	// Unserved lists slots that an aborted failover took for the target and never served.
	Unserved []int `json:"unserved,omitempty"`
	// Stranded lists slots that a handover moved to the target without their accounts.
	Stranded []int `json:"stranded,omitempty"`
	// WillBlock lists the accounts that stay blocked in the target until they are repaired.
	WillBlock []place.AccountProblem `json:"will_block,omitempty"`
	// FindingsUnknown says why WillBlock lacks the accounts with drift findings.
	FindingsUnknown string `json:"findings_unknown,omitempty"`

	// Complete means that --survive region has everything that the failed region had, so the plan needs no fence and has no exposure.
	Complete bool `json:"complete,omitempty"`
	// EndsProtection says why the plan ends the protection of --survive region, if it does.
	EndsProtection string `json:"ends_protection,omitempty"`

	Policy Policy `json:"policy"`
	// Approvals lists the valid approvals of this plan and this statement about fencing.
	Approvals []Approval `json:"approvals,omitempty"`

	owners   *slot.Map
	findings []reconcile.Finding
}

// AnyPlan consents to whatever the plan is.
const AnyPlan = "any"

// Consent is the operator's confirmation of a plan.
type Consent struct {
	// Plan is the plan's hash, or AnyPlan.
	Plan string `json:"plan"`
	// Region repeats the name of the failed region.
	Region string `json:"confirm_region"`
	// BreakGlass is the reason for overriding the policy. It counts only for a direct actor.
	BreakGlass string `json:"-"`
}

// PlanFailover evaluates every guard and computes the exposure. It changes nothing, and needs no statement about fencing.
func (s Failovers) PlanFailover(ctx context.Context, a Actor, req FailoverRequest) (*FailoverPlan, error) {
	if err := req.Check(); err != nil {
		return nil, err
	}
	state := s.readState(ctx, &req)
	if state.isComplete(&req) {
		return s.planComplete(ctx, a, &req, state)
	}
	if err := state.guard(&req); err != nil {
		return nil, err
	}
	if err := s.authorizeIn(ctx, a, req.To); err != nil {
		return nil, err
	}
	if n := len(allSlots.where(state.owners, func(o slot.Owner) bool { return o.Region == req.From && o.Lost != 0 && o.Status != slot.Taken })); n > 0 && !req.AlthoughUnsettled {
		return nil, fail(RecoveryIncomplete, Action{}, "%d slots of %s came from an earlier failover whose recovery is incomplete; their accounts would keep the stricter at-risk policy until both regions have recovered", n, req.From)
	}
	evidence := req.evidence()
	if evidence == "" {
		evidence = failover.MaySpend // The hash does not depend on it.
	}
	p, err := s.planFailover(ctx, a, &req, state, evidence)
	if err == nil && p.Policy.RequireApproval {
		p.Approvals, err = s.approvals(ctx, p.Hash, req.evidence())
	}
	return p, err
}

func (s Failovers) planFailover(ctx context.Context, a Actor, req *FailoverRequest, state *failoverState, evidence failover.Evidence) (*FailoverPlan, error) {
	selected, err := parseSlots(req.Slots)
	if err != nil {
		return nil, err
	}
	out := &FailoverPlan{Policy: state.policy, EndsProtection: state.endsProtection(req, evidence), owners: state.owners}
	if out.Exposure, err = s.exposure(ctx, req, state, selected.ownedBy(state.owners, req.From)); err != nil {
		return nil, err
	}
	out.selectSlots(req, state, selected, &failover.Loss{Evidence: evidence, Risk: slot.Risk{Policy: req.AtRisk, Cap: req.Cap}, Exposure: out.Exposure.digest(), OnSwitch: req.OnSwitch})
	p := &out.Plan
	p.Who, p.Why = s.nameOf(a), req.Why
	out.Refuses = Refusals(req.From, p.Loss.Risk)
	if err := p.Check(); err != nil {
		return nil, &Error{Code: Invalid, Err: err}
	}
	readCtx, cancel := s.within(ctx)
	defer cancel()
	if p.Loss.ReplicatedMillis, err = unreplicated.Until(readCtx, s.Arbiter, req.From, req.To, p.Slots); err != nil {
		return nil, fail(Unavailable, checkArbiter, "%w", err)
	}
	out.Hash, out.WillBlock = shortHash(p), inSlots(IncompleteIn(req.To, state.to), p.Slots)
	s.addFindings(ctx, out)
	return out, nil
}

// selectSlots starts the plan, with the slots that it takes and their epochs.
func (p *FailoverPlan) selectSlots(req *FailoverRequest, state *failoverState, selected slotSet, loss *failover.Loss) {
	if loss.Evidence != failover.Rehearsed {
		p.Unserved, p.Stranded = state.unserved(req, selected), state.stranded(req, selected)
	}
	p.Plan = failover.Plan{ID: newOperationID(), Kind: failover.Forced, From: req.From, To: req.To, Batch: slot.Count, DeadlineMillis: 10_000, Loss: loss}
	for n, owner := range state.owners {
		if owner.Region == req.From && selected.has(n) || slices.Contains(p.Unserved, n) || slices.Contains(p.Stranded, n) {
			p.Plan.Slots, loss.Epochs = append(p.Plan.Slots, n), append(loss.Epochs, owner.Epoch)
		}
	}
}

// StartFailover evaluates every guard again, checks the consent and records the operation. Nothing moves before Drive.
// planned, if not nil, receives the plan before the consent is checked.
func (s Failovers) StartFailover(ctx context.Context, a Actor, req FailoverRequest, consent Consent, planned func(*FailoverPlan)) (*Operation, error) {
	p, err := s.consentedPlan(ctx, a, req, consent, planned)
	if err != nil {
		return nil, err
	}
	if err := s.checkPolicy(a, p, consent.BreakGlass); err != nil {
		return nil, err
	}
	if p.Complete {
		return s.startComplete(ctx, a, &req)
	}
	return s.start(ctx, a, p)
}

func (s Failovers) start(ctx context.Context, a Actor, p *FailoverPlan) (*Operation, error) {
	if err := s.blockFindings(ctx, a, p); err != nil {
		return nil, err
	}
	op := s.moves.operation(a, p.Plan.ID)
	return op, op.start(ctx, p.Plan, p.owners)
}

func (s Failovers) consentedPlan(ctx context.Context, a Actor, req FailoverRequest, consent Consent, planned func(*FailoverPlan)) (*FailoverPlan, error) {
	if err := authorize(a); err != nil {
		return nil, err
	}
	p, err := s.PlanFailover(ctx, a, req)
	if err != nil {
		return nil, err
	}
	if err := req.requireEvidence(); err != nil && !p.Complete {
		return nil, err
	}
	if planned != nil {
		planned(p)
	}
	return p, p.checkConsent(consent)
}

func (p *FailoverPlan) checkConsent(c Consent) error {
	switch {
	case c.Plan != "" && c.Plan != AnyPlan && c.Plan != p.Hash:
		return fail(PlanChanged, Action{}, "it is %s by now, not %s: what is exposed has changed, and the consent is void; nothing was written", p.Hash, c.Plan).in("plan")
	case c.Region != p.Plan.From:
		return fail(ConsentRequired, Action{}, "%q; type the lost region's name to consent to what is shown; nothing was written", c.Region).in("confirm_region")
	case c.Plan == "" && !p.Complete:
		return fail(ConsentRequired, Action{}, "say which plan you consent to: this one is %s; nothing was written", p.Hash).in("plan")
	}
	return nil
}

// failoverState is what the arbiter and the regions report before a failover.
type failoverState struct {
	dep       arbiter.Deployment
	owners    *slot.Map
	operation string // in progress
	voters    int
	policy    Policy
	orders    arbiter.Orders
	err       error // of the arbiter

	from, to  Region
	survivors map[string]RegionExposure
}

// readState asks everybody concurrently, each with its own deadline, so that a silent region delays nothing else.
func (s Failovers) readState(ctx context.Context, req *FailoverRequest) *failoverState {
	state := &failoverState{}
	var all sync.WaitGroup
	all.Go(func() {
		ctx, cancel := context.WithTimeout(ctx, adminclient.Silence)
		defer cancel()
		state.from = s.region(ctx, req.From)
	})
	all.Go(func() { state.to = s.region(ctx, req.To) })
	all.Go(func() { state.survivors = s.askSurvivors(ctx, req) })
	all.Go(func() {
		ctx, cancel := s.within(ctx)
		defer cancel()
		g, ctx := errgroup.WithContext(ctx)
		g.Go(func() (err error) { state.dep, err = s.Arbiter.Deployment(ctx); return err })
		g.Go(func() (err error) { state.owners, err = s.Arbiter.Owners(ctx); return err })
		g.Go(func() (err error) { state.operation, err = s.inProgress(ctx, &slot.Map{}); return err })
		g.Go(func() (err error) { state.orders, err = s.Arbiter.Orders(ctx); return err })
		g.Go(func() (err error) { state.policy, err = s.Policy(ctx); return err })
		g.Go(func() error {
			names, err := s.Arbiter.Voters(ctx)
			state.voters = len(names)
			return err
		})
		if state.err = g.Wait(); state.err != nil && !errors.Is(state.err, arbiter.ErrNoDeployment) {
			state.err = fail(Unavailable, checkArbiter, "%w", state.err)
		}
	})
	all.Wait()
	return state
}

// guard returns the refusals that no consent overrides.
func (state *failoverState) guard(req *FailoverRequest) error {
	if state.err != nil {
		return state.err
	}
	if err := cmp.Or(knownRegions(&state.dep, req.From, req.To), notRemoved(&state.dep, req.To)); err != nil {
		return err
	}
	switch {
	case len(state.dep.Members()) == 2 && state.voters < 3 && req.MaySpend:
		return fail(NoWitness, Action{}, "two regions without a third failure domain (the arbiter has fewer than three members that vote): nobody but you can know that the other one is down").in("may_spend")
	case state.from.Status != nil && !req.AlthoughItAnswers:
		return fail(RegionAlive, Action{Kind: HandOver, From: req.From, To: req.To}, "region %s answers (%s): it has not failed, and may still decide transactions", req.From, state.from.State)
	case state.from.Rejects && !req.AlthoughItAnswers:
		return fail(RegionAlive, Action{Kind: ShowStatus}, "region %s answers but rejects your credentials: it is not lost, and may still decide", req.From)
	case state.to.Status == nil:
		return fail(Unavailable, Action{Kind: CheckRegion, Region: req.To}, "region %s does not answer: %s", req.To, text.Shorten(state.to.Error, 200))
	case state.operation != "":
		return fail(Busy, awaitOperation, "%s", state.operation)
	}
	return nil
}

// stranded returns the slots that a handover moved from the failed region to the target, and whose accounts were released but not adopted.
func (state *failoverState) stranded(req *FailoverRequest, selected slotSet) []int {
	handedOver := selected.where(state.owners, func(o slot.Owner) bool {
		return o.Region == req.To && o.Status == slot.Active && o.Lost == 0 && o.Seal != nil && !o.Seal.Forced && state.dep.Name(o.Seal.Epoch.Region()) == req.From
	})
	return slices.DeleteFunc(handedOver, func(n int) bool { return !slices.Contains(state.to.Status.Unadopted, n) })
}

// unserved returns the slots that an aborted failover took from the failed region for the target.
func (state *failoverState) unserved(req *FailoverRequest, selected slotSet) []int {
	return selected.where(state.owners, func(o slot.Owner) bool {
		return o.Region == req.To && o.Status == slot.Taken && state.dep.Name(o.Lost.Region()) == req.From
	})
}
