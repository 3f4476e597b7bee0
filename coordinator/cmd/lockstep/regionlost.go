package main

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/control"
	"github.com/lockstep-tx/lockstep/region/failover"
)

// regionFailoverCmd takes the slots of a region that is lost. It asks the arbiter and the regions that are left, and nobody else.
type regionFailoverCmd struct {
	contextFile
	accountsFlags
	From          string        `help:"The failed region." required:"" placeholder:"NAME"`
	To            string        `help:"The region that takes over its slots." required:"" placeholder:"NAME"`
	FencedBy      string        `help:"How you fenced the failed region: power (machines off), network (isolated), or quorum (its etcd has permanently lost quorum; also spelled quota). Lockstep does not verify this." placeholder:"HOW"`
	MaySpend      bool          `help:"Instead of --fenced-by: accept that the failed region may still spend money."`
	ConfirmRegion string        `help:"Repeat the failed region's name to confirm." placeholder:"NAME"`
	Plan          string        `help:"The plan hash that --dry-run printed. Nothing happens if the plan has changed. Scripts can pass --plan=any to accept every plan." placeholder:"HASH"`
	AtRisk        string        `help:"What the failed region's accounts may spend until recovery is complete: block, limit or allow. Defaults to block, or to limit with --cap." placeholder:"POLICY"`
	Cap           int64         `help:"With --at-risk limit: the most each account may spend, in minor units." placeholder:"AMOUNT"`
	Slots         string        `help:"Slots to take, such as 0-31,40. Defaults to all slots of the failed region." placeholder:"LIST"`
	OnSwitch      string        `help:"Shell command that moves client traffic once the slots are served. It gets LOCKSTEP_FROM and LOCKSTEP_TO. If it fails or is interrupted, region resume runs it again." placeholder:"CMD"`
	Answers       bool          `help:"Continue even though a coordinator of the failed region responds." name:"although-it-answers"`
	Unsettled     bool          `help:"Continue even though recovery from an earlier failover to --from is incomplete." name:"although-unsettled"`
	Why           string        `help:"Reason for the audit log, such as a ticket." default:"not given"`
	Who           string        `help:"Note for the audit log. Defaults to the local user name."`
	DryRun        bool          `help:"Show the data at risk and the plan, and change nothing."`
	Approve       bool          `help:"Approve the plan for another admin, and start nothing. See region policy."`
	BreakGlass    string        `help:"Override the failover policy, with a reason for the audit." placeholder:"REASON"`
	Scan          time.Duration `help:"How long to wait for surviving participants to list their open tries." default:"10s"`

	// isComplete is that of the plan that was printed.
	isComplete bool
}

// Run takes the slots.
func (c *regionFailoverCmd) Run(e *env) error { return c.with(e, c.run) }

func (c *regionFailoverCmd) request() control.FailoverRequest {
	return control.FailoverRequest{From: c.From, To: c.To, Slots: c.Slots, FencedBy: c.FencedBy, MaySpend: c.MaySpend, AtRisk: atRiskOr(c.AtRisk, c.Cap), Cap: c.Cap,
		AlthoughItAnswers: c.Answers, AlthoughUnsettled: c.Unsettled, ScanMillis: c.Scan.Milliseconds(), Why: c.Why, OnSwitch: c.OnSwitch}
}

func (c *regionFailoverCmd) run(e *env, o *opened) error {
	if c.DryRun {
		p, err := o.Failovers().PlanFailover(e.ctx, actor(c.Who), c.request())
		if err != nil {
			return c.advise(err, "")
		}
		c.print(e, p)
		fmt.Fprintln(e.out, "nothing was written")
		if c.FencedBy == "" && !c.MaySpend && !p.Complete {
			next(e.out, c.consented(p.Hash)+c.fencingCaution()+", or use --may-spend in its place")
		} else {
			next(e.out, c.consented(p.Hash))
		}
		return nil
	}
	hash, consent := "", control.Consent{Plan: c.Plan, Region: c.ConfirmRegion, BreakGlass: strings.TrimSpace(c.BreakGlass)}
	planned := func(p *control.FailoverPlan) {
		hash = p.Hash
		c.print(e, p)
	}
	if c.Approve {
		approval, err := o.Failovers().ApproveFailover(e.ctx, actor(c.Who), c.request(), consent, planned)
		if err != nil {
			return c.advise(err, hash)
		}
		fmt.Fprintf(e.out, "approved as %s; another admin can start this plan within %v\n", shown(approval.Who), control.ApprovalLifetime)
		c.Approve = false
		next(e.out, c.consented(hash))
		return nil
	}
	op, err := o.Failovers().StartFailover(e.ctx, actor(c.Who), c.request(), consent, planned)
	if err != nil {
		return c.advise(err, hash)
	}
	return c.moves().finish(e, o, op)
}

// advise adds the command that would pass a guard.
func (c *regionFailoverCmd) advise(err error, hash string) error {
	switch control.CodeOf(err) {
	case control.RecoveryIncomplete:
		return &failure{err, c.again("--although-unsettled --dry-run")}
	case control.NoWitness, control.FencingRequired:
		return &failure{err, c.again("--fenced-by power") + c.fencingCaution()}
	case control.PlanChanged:
		return &failure{err, c.again("--dry-run")}
	case control.ConsentRequired:
		return &failure{err, c.consented(hash)}
	case control.ApprovalRequired:
		return &failure{err, c.consented(hash) + " --approve  # run by another admin; then repeat your command"}
	case control.MFARequired:
		return &failure{err, c.consented(hash) + " --break-glass REASON  # only if you cannot sign in to the console"}
	}
	return err
}

// fencingCaution follows a suggested command whose --fenced-by value the operator did not choose.
func (c *regionFailoverCmd) fencingCaution() string {
	return "  # only if " + c.From + " is powered off; otherwise change --fenced-by"
}

// consented is the command with the consent to a plan.
func (c *regionFailoverCmd) consented(hash string) string {
	if c.isComplete { // Without a fence, the command refuses a plan that is no longer complete.
		return c.again("--confirm-region " + c.From)
	}
	fencing := "--fenced-by " + cmp.Or(c.FencedBy, "power")
	if c.MaySpend {
		fencing = "--may-spend"
	}
	return c.again(fencing + " --plan " + hash + " --confirm-region " + c.From)
}

func (c *regionFailoverCmd) print(e *env, p *control.FailoverPlan) {
	if c.isComplete = p.Complete; !p.Complete {
		printExposure(e.out, p.Exposure, c.From, c.To)
	}
	warnOfLostProtection(e, p)
	if len(p.WillBlock) > 0 {
		fmt.Fprintf(e.out, "warning: accounts that will be blocked in %s until they are repaired: %s\n", c.To, control.AccountList(p.WillBlock))
	}
	if p.FindingsUnknown != "" {
		fmt.Fprintf(e.out, "warning: accounts with drift findings will not be blocked, because the findings cannot be read: %s\n", p.FindingsUnknown)
	}
	if len(p.Unserved) > 0 {
		fmt.Fprintf(e.out, "slots %s were assigned to %s by an operation that ended before serving them; this failover includes them\n", control.SlotList(p.Unserved), c.To)
	}
	if len(p.Stranded) > 0 {
		fmt.Fprintf(e.out, "a handover moved slots %s to %s but not their accounts; the replicas in %s will be promoted and known holds recreated\n",
			control.SlotList(p.Stranded), c.To, c.To)
	}
	if p.Complete {
		fmt.Fprintf(e.out, "plan %s: %d slots from %s to %s, complete\n  %s\n", p.Hash, len(p.Plan.Slots), c.From, c.To, p.Refuses)
		return
	}
	evidence := cmp.Or(c.FencedBy, "not said yet")
	if c.MaySpend {
		evidence = string(failover.MaySpend)
	}
	fmt.Fprintf(e.out, "plan %s: %d slots from %s to %s, accounts at risk: %s, fenced by: %s\n", p.Hash, len(p.Plan.Slots), c.From, c.To, control.RiskText(p.Plan.Loss.Risk), evidence)
	fmt.Fprintln(e.out, " ", p.Refuses)
}

func warnOfLostProtection(e *env, p *control.FailoverPlan) {
	if p.EndsProtection != "" {
		fmt.Fprintln(e.out, "warning:", p.EndsProtection)
	}
}

func (c *regionFailoverCmd) moves() *moveFlags {
	return &moveFlags{contextFile: c.contextFile, accountsFlags: c.accountsFlags, Why: c.Why, Who: c.Who}
}

// again is the command with other flags for the consent.
func (c *regionFailoverCmd) again(flags string) string {
	out := fmt.Sprintf("lockstep region failover --from %s --to %s --at-risk %s", c.From, c.To, atRiskOr(c.AtRisk, c.Cap))
	if c.Cap != 0 {
		out += fmt.Sprintf(" --cap %d", c.Cap)
	}
	for _, f := range []struct{ name, value string }{{"slots", c.Slots}, {"on-switch", c.OnSwitch}, {"who", c.Who}} {
		if f.value != "" {
			out += " " + flagOf(f.name, f.value)
		}
	}
	if c.Why != control.NoReason {
		out += " " + flagOf("reason", c.Why)
	}
	if c.Approve {
		out += " --approve"
	}
	if c.BreakGlass != "" {
		out += " " + flagOf("break-glass", c.BreakGlass)
	}
	if c.Answers {
		out += " --although-it-answers"
	}
	if c.Unsettled && !strings.Contains(flags, "--although-unsettled") {
		out += " --although-unsettled"
	}
	if c.AccountsWait != 0 {
		out += " --accounts-wait " + c.AccountsWait.String()
	}
	if c.Scan != control.DefaultScan {
		out += " --scan " + c.Scan.String()
	}
	return out + " " + c.here() + " " + flags
}
