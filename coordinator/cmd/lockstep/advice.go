package main

import (
	"errors"
	"fmt"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/internal/control"
)

// plainCommands are the next steps that need no arguments besides the regions file.
var plainCommands = map[control.ActionKind]string{
	control.ShowStatus:       "region status",
	control.ShowHistory:      "region history",
	control.VerifyRegions:    "region verify",
	control.Resume:           "region resume",
	control.ArbiterRestored:  "region restored",
	control.Abort:            "region abort",
	control.AutomationOn:     "region automation on",
	control.UpgradeFormat:    "region upgrade-format",
	control.ListDivergence:   "region divergence",
	control.ListParticipants: "participant list",
	control.ScanDrift:        "drift run",
	control.ListFindings:     "drift list",
	control.ListAllFindings:  "drift list --all",
	control.PlanRepairs:      "drift plan",
}

// command renders a next step as a command to paste. It returns "" for a step that depends on the original command.
func (c *contextFile) command(o *opened, a control.Action) string {
	own := func(format string, args ...any) string {
		return "lockstep " + fmt.Sprintf(format, args...) + " " + c.here()
	}
	var line string
	switch a.Kind {
	case control.Authenticate:
		line = "export LOCKSTEP_TOKEN=TOKEN"
	case control.CheckArbiter:
		line = "lockstep arbiter --help"
	case control.CheckRegion:
		line = o.readyz(a.Region)
	case control.CheckParticipant:
		line = o.probing(a.Endpoint)
	case control.ShowDetails:
		line = own("region status") + " --output json"
	case control.WatchRegion:
		line = own("region watch --from %s --to %s", a.From, a.To)
	case control.RecoverRegion:
		line = own("region recover %s --reason REASON", a.Region)
	case control.ReturnRegion:
		line = own("region return %s", a.Region)
	case control.ChooseTopic:
		if line = own("region choose-topic %s --from REGION", shellQuote(a.ID)); strings.HasPrefix(a.ID, "-") {
			line = own("region choose-topic --from REGION") + " -- " + shellQuote(a.ID)
		}
	case control.RecoverParticipant:
		line = own("participant recover --region %s --reason REASON", a.Region)
	case control.AdmitServer:
		line = own("participant recover --region %s --old-server-stopped --reason REASON", a.Region)
	case control.ConfirmMoved:
		line = own("region confirm-moved %s --reason REASON", a.Region)
	case control.LiftBound:
		line = own("region lift-bound %s --for 1h --reason REASON", a.Region)
	case control.TakeOver:
		line = own("backup take-over --address %s --reason REASON", shellQuote(a.Endpoint))
	case control.ChangeAtRisk:
		line = own("region at-risk %s", a.Region)
	case control.HandOver:
		if line = own("region handover --from %s --to %s", a.From, a.To); a.Slots != "" {
			line = own("region handover --from %s --to %s --slots %s", a.From, a.To, a.Slots)
		}
	case control.Unstop:
		line = own("region unstop --region %s --origin %s --slot %s --reason REASON", a.Region, a.From, a.Slots)
	case control.ListInDoubt:
		line = c.target(o, a.Region).command("tx", "list", "--in-doubt")
	case control.ListStuck:
		line = c.target(o, a.Region).command("tx", "list", "--stuck")
	case control.ShowTransaction:
		line = c.target(o, a.Region).command("tx", "show", shellQuote(a.ID))
	case control.EndTransaction:
		line = c.target(o, a.Region).command("tx", "end", shellQuote(a.ID))
	case control.Resolve:
		line = c.target(o, a.Region).command("tx", "resolve", shellQuote(a.ID), "--"+a.Decision, "--reason", "REASON")
	case control.SettleDivergence:
		line = settleCommand(c.here(), a.ID)
	case control.SetEndpoint:
		line = own("participant set %s --endpoint %s=URL", a.Participant, a.Region)
	case control.SetPlacement:
		line, a.Note = own("participant set %s --placement shared", a.Participant), "or pinned"
	case control.ProbeParticipant:
		line = own("participant probe %s", a.Participant)
	case control.ShowFinding:
		line = own("drift show %s", shellQuote(a.ID))
	default:
		if plainCommands[a.Kind] == "" {
			return ""
		}
		line = own("%s", plainCommands[a.Kind])
	}
	if a.Note != "" {
		line += "  # " + a.Note
	}
	return line
}

// reworded is an error with another message.
type reworded struct {
	error
	message string
}

func (r reworded) Error() string { return r.message }
func (r reworded) Unwrap() error { return r.error }

// explain adapts an error of the control service: its field becomes a flag, its action a command, and invalid input a usage error.
func (c *contextFile) explain(o *opened, err error) error {
	cause, ok := errors.AsType[*control.Error](err)
	if !ok {
		return err
	}
	then := c.command(o, cause.Action)
	if advised, ok := errors.AsType[*failure](err); ok {
		then = advised.next
	}
	if cause.Field != "" {
		flag := "--" + strings.ReplaceAll(cause.Field, "_", "-")
		err = reworded{err, strings.Replace(err.Error(), cause.Error(), flag+": "+cause.Err.Error(), 1)}
	}
	if cause.Code == control.Invalid {
		err = usageError{err}
	}
	return &failure{err, then}
}
