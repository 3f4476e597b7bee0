package controlhttp

import (
	"fmt"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/api/admin"
	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/internal/access"
	"github.com/lockstep-tx/lockstep/coordinator/internal/control"
	"github.com/lockstep-tx/lockstep/region/failover"
)

func (c *call) info(none) (Info, error) {
	info := Info{Version: c.api.Version, Region: c.Region, Regions: []string{}, ReadOnlyConsole: c.api.ReadOnlyConsole, Reconciliation: c.ReconState != ""}
	if c.File != nil {
		info.Regions = c.File.Names()
	}
	return info, nil
}

func (c *call) coordinators(none) (*admin.Status, error) { return c.Support().Coordinators(c.ctx) }

func (c *call) activity(q regionQuery) (*control.Activity, error) {
	return c.Monitor().Activity(c.ctx, q.Region)
}

func (c *call) transaction(q gidQuery) (*admin.Transaction, error) {
	return c.Support().Transaction(c.ctx, q.Gid)
}

func (c *call) transactions(q transactionsQuery) (*admin.List, error) {
	filter := url.Values{"mode": {q.Mode}, "gid_prefix": {q.GidPrefix}, "begun_after": {q.BegunAfter}, "begun_before": {q.BegunBefore}, "cursor": {q.Cursor}, "limit": {q.Limit}}
	if q.Status != "" {
		filter["status"] = strings.Split(q.Status, ",")
	}
	filter.Set("search", q.Search)
	filter.Set("account", q.Account)
	filter.Set("hide_test_writes", strconv.FormatBool(q.HideTestWrites))
	if q.Label != "" {
		filter.Set("label", q.Label)
	}
	if q.Stuck {
		filter.Set("stuck", strconv.Itoa(engine.StuckFails))
	}
	return c.Support().Transactions(c.ctx, c.actor, q.Region, filter)
}

func (c *call) status(none) (*control.Status, error) {
	status, err := c.Monitor().Status(c.ctx)
	if err == nil && c.viewer() {
		control.MaskStatus(status)
	}
	return status, err
}

func (c *call) history(q historyQuery) (*control.History, error) {
	history, err := c.Monitor().History(c.ctx, q.ExpectHead)
	if err == nil && c.viewer() {
		control.MaskAudit(history.Audit)
		for i := range history.Runs {
			control.MaskRun(&history.Runs[i])
		}
	}
	return history, err
}

func (c *call) maskChecks(checks []control.Check) {
	for i := range checks {
		if c.viewer() {
			checks[i].Text = access.MaskURLs(checks[i].Text)
		}
	}
}

func (c *call) preflight(req control.MoveRequest) ([]control.Check, error) {
	checks, err := c.Monitor().Preflight(c.ctx, req)
	c.maskChecks(checks)
	return checks, err
}

func (c *call) planMove(req control.MoveRequest) (*control.MovePlan, error) {
	plan, err := c.Moves().PlanMove(c.ctx, c.actor, req)
	if err == nil {
		c.maskChecks(plan.Checks)
	}
	return plan, err
}

func (c *call) started(op *control.Operation, err error) (Started, error) {
	if err != nil {
		return Started{}, err
	}
	c.drive(op)
	return Started{op.ID}, nil
}

func (c *call) startMove(req startMove) (Started, error) {
	return c.started(c.Moves().StartMove(c.ctx, c.actor, req.MoveRequest, req.Plan, nil))
}

func (c *call) startFailover(req startFailover) (Started, error) {
	return c.started(c.Failovers().StartFailover(c.ctx, c.actor, req.FailoverRequest, req.Consent, nil))
}

func (c *call) approveFailover(req startFailover) (*control.Approval, error) {
	return c.Failovers().ApproveFailover(c.ctx, c.actor, req.FailoverRequest, req.Consent, nil)
}

func changeStatus(to failover.Status) func(*call, statusChange) (Started, error) {
	return func(c *call, req statusChange) (Started, error) {
		if req.Leave && to != failover.Aborting {
			return Started{}, badRequest("leave", "only an abort takes this field")
		}
		op, err := c.Moves().ChangeStatus(c.ctx, c.actor, control.StatusChange{ID: c.id, To: to, Leave: req.Leave, Why: req.Why})
		if op != nil {
			c.drive(op)
		}
		return Started{c.id}, err
	}
}

func (c *call) progress(none) (*control.Progress, error) {
	progress, err := c.Moves().Progress(c.ctx, c.id)
	if err == nil && c.viewer() {
		control.MaskRun(progress.Run)
		control.MaskAudit(progress.Steps)
	}
	return progress, err
}

func (c *call) outcome(none) (Outcome, error) {
	run, err := c.Moves().LoadOperation(c.ctx, c.id)
	if err != nil {
		return Outcome{}, err
	}
	if !run.Status.Ended() {
		return Outcome{}, &control.Error{Code: control.Busy, Err: fmt.Errorf("operation %s is still %s", c.id, run.Status)}
	}
	next, err := c.Moves().Conclude(c.ctx, run, 5*time.Second)
	if err != nil {
		return Outcome{Problem: access.MaskURLs(err.Error()), Next: problemOf(err).Action}, nil
	}
	return Outcome{OK: true, Next: next}, nil
}

func (c *call) divergences(none) (*control.Divergences, error) {
	return c.Recovery().Divergences(c.ctx)
}

func (c *call) participants(none) ([]Participant, error) {
	list, err := c.Registry().Participants(c.ctx)
	out := make([]Participant, len(list))
	for i := range list {
		out[i] = Participant{list[i], list[i].EffectivePlacement()}
	}
	if c.viewer() {
		control.MaskParticipants(list) // out shares their endpoints
	}
	return out, err
}

func (c *call) findings(q findingsQuery) ([]Finding, error) {
	list, err := c.Drift().Findings(c.ctx, q.All)
	out := make([]Finding, len(list))
	for i := range list {
		out[i].Options = list[i].Options() // It reads the evidence.
		if c.viewer() {
			control.MaskFindings(list[i : i+1])
		}
		out[i].Finding = list[i]
	}
	return out, err
}
