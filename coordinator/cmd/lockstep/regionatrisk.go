package main

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/internal/control"
	"github.com/lockstep-tx/lockstep/region/slot"
)

type regionAtRiskCmd struct {
	contextFile
	dryRun
	From          string `arg:"" name:"name" help:"The failed region."`
	AtRisk        string `help:"The new policy: block, limit or allow. Without it and --cap, the command shows the current one." placeholder:"POLICY"`
	Cap           int64  `help:"With --at-risk limit: the most each account may spend, in minor units. Earlier debits under a limit count." placeholder:"AMOUNT"`
	Reason        string `help:"Reason for the audit log. Required for a change." placeholder:"TEXT"`
	ConfirmRegion string `help:"Repeat the region's name to let its accounts spend more than before." placeholder:"NAME"`
	Approve       bool   `help:"Approve the change for another admin, and change nothing. See region policy."`
	BreakGlass    string `help:"Override the failover policy, with a reason for the audit." placeholder:"REASON"`
}

// atRiskOr returns the value of --at-risk, or its default.
func atRiskOr(flag string, limit int64) slot.Policy {
	return cmp.Or(slot.Policy(flag), control.DefaultAtRisk(limit))
}

// Run shows or changes the policy.
func (c *regionAtRiskCmd) Run(e *env) error {
	if c.AtRisk != "" || c.Cap != 0 {
		return c.with(e, c.change)
	}
	if c.Approve || c.Reason+c.ConfirmRegion+c.BreakGlass != "" {
		return usageError{errors.New("--at-risk: required for a change")}
	}
	return c.reading(e, c.show)
}

func (c *regionAtRiskCmd) show(e *env, o *opened) error {
	status, err := o.read.Status(e.ctx)
	if err == nil {
		err = arbiterFailure(status)
	}
	if err != nil {
		return err
	}
	i := slices.IndexFunc(status.Regions, func(r control.Region) bool { return r.Region == c.From })
	if i < 0 {
		return usageError{fmt.Errorf("the deployment has no region %q", c.From)}
	}
	out := &linePrinter{e: e}
	if status.Regions[i].Lost == 0 {
		return out.finish(nil, "no account from "+c.From+" is under an at-risk policy", "")
	}
	for _, risk := range status.Regions[i].AtRisk {
		out.line(atRiskLine(&risk))
		for _, name := range risk.Differing {
			out.line("NOT IN FORCE at " + name + "; set it again")
		}
	}
	return out.finish(nil, "the policy ends when "+c.From+" has recovered",
		fmt.Sprintf("lockstep region at-risk %[1]s --at-risk limit --cap AMOUNT --confirm-region %[1]s --reason REASON %s", c.From, c.here()))
}

func (c *regionAtRiskCmd) change(e *env, o *opened) error {
	risk, err := o.Failovers().ChangeAtRisk(e.ctx, actor(c.Who), control.AtRiskRequest{From: c.From, AtRisk: atRiskOr(c.AtRisk, c.Cap), Cap: c.Cap,
		Reason: c.Reason, ConfirmRegion: c.ConfirmRegion, Approve: c.Approve, DryRun: c.DryRun, BreakGlass: strings.TrimSpace(c.BreakGlass)})
	if err != nil {
		return err
	}
	out := &linePrinter{e: e}
	out.line(atRiskLine(risk))
	switch {
	case c.DryRun:
		out.line("nothing was changed")
	case c.Approve:
		out.line(fmt.Sprintf("approved; another admin can set this policy within %v", control.ApprovalLifetime))
	default:
		out.line("every participant now enforces this policy")
	}
	return out.err
}

func atRiskLine(risk *control.AtRisk) string {
	return fmt.Sprintf("%d slots: %s. %s", risk.Slots, control.RiskText(risk.Risk), risk.Refuses)
}
