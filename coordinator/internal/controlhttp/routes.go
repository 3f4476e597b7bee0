package controlhttp

import (
	"context"
	"encoding/json"

	"github.com/lockstep-tx/lockstep/coordinator/auth"
	"github.com/lockstep-tx/lockstep/coordinator/internal/control"
	"github.com/lockstep-tx/lockstep/region/failover"
	"github.com/lockstep-tx/lockstep/region/reconcile"
	"github.com/lockstep-tx/lockstep/region/registry"
)

type none struct{}

// Info describes the coordinator that answers.
type Info struct {
	Version string `json:"version"`
	Region  string `json:"region"`
	// Regions is empty without a regions file.
	Regions         []string `json:"regions"`
	ReadOnlyConsole bool     `json:"read_only_console"`
	// Reconciliation means that the coordinator serves reconciliation cases.
	Reconciliation bool `json:"reconciliation"`
}

type regionQuery struct {
	Region string `json:"region,omitempty"`
}

type gidQuery struct {
	Gid string `json:"gid"`
}

// transactionsQuery has the parameters of GET /v1/transactions.
type transactionsQuery struct {
	regionQuery
	Status      string `json:"status,omitempty"`
	Mode        string `json:"mode,omitempty"`
	GidPrefix   string `json:"gid_prefix,omitempty"`
	Stuck       bool   `json:"stuck,omitempty"`
	BegunAfter  string `json:"begun_after,omitempty"`
	BegunBefore string `json:"begun_before,omitempty"`
	Cursor      string `json:"cursor,omitempty"`
	Limit       string `json:"limit,omitempty"`

	Search         string `json:"search,omitempty"`
	Label          string `json:"label,omitempty"`
	Account        string `json:"account,omitempty"`
	HideTestWrites bool   `json:"hide_test_writes,omitempty"`
}

type historyQuery struct {
	ExpectHead string `json:"expect_head,omitempty"`
}

type findingsQuery struct {
	All bool `json:"all,omitempty"`
}

// Finding adds the decisions that an operator can take.
type Finding struct {
	reconcile.Finding
	Options []string `json:"options,omitempty"`
}

// Participant adds the placement that applies, whether declared or inferred.
type Participant struct {
	registry.Participant
	EffectivePlacement registry.Placement `json:"effective_placement"`
}

type startMove struct {
	control.MoveRequest
	// Plan is the hash that the plan must still have.
	Plan string `json:"plan,omitempty"`
}

type startFailover struct {
	control.FailoverRequest
	control.Consent
}

type statusChange struct {
	Why   string `json:"why,omitempty"`
	Leave bool   `json:"leave,omitempty"`
}

// Started names an operation that continues in the background.
type Started struct {
	Operation string `json:"operation"`
}

// Outcome says whether users can pay after an operation.
type Outcome struct {
	OK      bool           `json:"ok"`
	Problem string         `json:"problem,omitempty"`
	Next    control.Action `json:"next"`
}

func routes() []route {
	const viewer, admin = auth.RoleViewer, auth.RoleAdmin
	failoverDefaults := control.FailoverRequest{ScanMillis: control.DefaultScan.Milliseconds(), Why: control.NoReason}
	unexplained := statusChange{Why: control.NoReason}
	unexplainedOrder := control.OrderOptions{Why: control.NoReason}
	return []route{
		define("GET openapi.json", viewer, "This document", none{}, func(*call, none) (json.RawMessage, error) { return openAPI, nil }).withoutArbiter(),
		define("GET info", viewer, "Describe this coordinator", none{}, (*call).info).withoutArbiter(),
		define("GET coordinators", viewer, "List the coordinators of this region", none{}, (*call).coordinators).withoutArbiter(),
		define("GET activity", viewer, "Get the throughput, success rate and latency of the last five minutes", regionQuery{}, (*call).activity).withoutArbiter(),

		define("GET transactions", viewer, "List a region's transactions, open ones first, then newest first", transactionsQuery{}, (*call).transactions).withoutArbiter(),
		define("GET transaction", viewer, "Get a transaction with its branches and timeline", gidQuery{}, (*call).transaction).withoutArbiter(),
		define("POST transactions/retry", admin, "Retry the pending calls of transactions now", control.RetryRequest{}, forward((*control.Service).Support, control.Support.Retry)).withoutArbiter(),
		define("POST transactions/resolve", admin, "Commit or abort transactions that are in doubt", control.ResolveRequest{}, forward((*control.Service).Support, control.Support.Resolve)).withoutArbiter(),

		define("GET status", viewer, "Get the state of every region and the issues that need an operator", none{}, (*call).status),
		define("GET history", viewer, "List the operations and the audit, and verify its hash chain", historyQuery{}, (*call).history),
		define("GET policy", viewer, "Get the requirements for a forced failover", none{}, func(c *call, _ none) (control.Policy, error) { return c.Failovers().Policy(c.ctx) }),
		define("POST verify", admin, "Run test transactions in every region and check replication and accounts", none{}, func(c *call, _ none) ([]control.Check, error) { return c.Monitor().Verify(c.ctx, c.actor, 8) }),

		define("POST moves/preflight", viewer, "Check whether slots can move. Changes nothing", control.DefaultMove(), (*call).preflight),
		define("POST moves/plan", viewer, "Plan a handover, failback or drill, with its preflight. Changes nothing", control.DefaultMove(), (*call).planMove),
		define("POST moves", admin, "Start a handover, failback or drill", startMove{MoveRequest: control.DefaultMove()}, (*call).startMove).asynchronous(),
		define("POST failovers/plan", admin, "Plan a forced failover, with its exposure. Changes nothing", failoverDefaults, forward((*control.Service).Failovers, control.Failovers.PlanFailover)),
		define("POST failovers/approvals", admin, "Approve a forced failover for another admin", startFailover{FailoverRequest: failoverDefaults}, (*call).approveFailover),
		define("POST failovers", admin, "Start a forced failover", startFailover{FailoverRequest: failoverDefaults}, (*call).startFailover).asynchronous(),

		define("POST drains", admin, "Empty a region until it is returned", control.DrainRequest{OrderOptions: unexplainedOrder}, forward((*control.Service).Automation, control.Automation.Drain)),
		define("POST returns", admin, "End a region's drain", control.ReturnRequest{OrderOptions: unexplainedOrder}, forward((*control.Service).Automation, control.Automation.Return)),
		define("POST automation", admin, "Turn automatic failovers, recoveries and failbacks on or off", control.AutomationRequest{On: true, OrderOptions: unexplainedOrder}, forward((*control.Service).Automation, control.Automation.Switch)),
		define("POST topics/choose", admin, "Give one region's subscribers of a DTM topic to all regions", control.ChooseTopicRequest{Why: control.NoReason}, forward((*control.Service).Membership, control.Membership.ChooseTopic)),

		define("GET operations/{id}", viewer, "Get an operation and its audit lines", none{}, (*call).progress),
		define("GET operations/{id}/outcome", viewer, "Check the accounts that an ended operation has moved", none{}, (*call).outcome),
		define("POST operations/{id}/pause", admin, "Pause an operation at its next batch", unexplained, changeStatus(failover.Paused)).asynchronous(),
		define("POST operations/{id}/resume", admin, "Continue an operation on this coordinator", unexplained, changeStatus(failover.Running)).asynchronous(),
		define("POST operations/{id}/abort", admin, "Abort an operation. Slots that have moved stay", unexplained, changeStatus(failover.Aborting)).asynchronous(),

		define("GET divergences", viewer, "List the transactions whose outcome differs between a failed region and the new owner", none{}, (*call).divergences),
		define("POST divergences/settle", admin, "Settle divergent transactions and wait for recovery", control.SettleRequest{WaitMillis: 60_000}, forward((*control.Service).Recovery, control.Recovery.Settle)),
		define("GET recoveries", viewer, "Get the progress of each region's latest recovery", none{}, (*call).recoveries),
		define("POST recoveries", admin, "Start or resume the recovery of a failed region", control.DefaultRecovery(), (*call).startRecovery).asynchronous(),
		define("POST recovery/at-risk", admin, "Change what a failed region's accounts may spend", control.AtRiskRequest{}, forward((*control.Service).Failovers, control.Failovers.ChangeAtRisk)),
		define("POST recovery/abandon", admin, "Give up the unreplicated transactions of a permanently lost region", control.AbandonRequest{Why: control.NoReason}, forward((*control.Service).Recovery, control.Recovery.Abandon)),
		define("POST recovery/waive-holds", admin, "Let failed-over accounts spend without unreported holds", control.WaiveHoldsRequest{Why: control.NoReason}, forward((*control.Service).Failovers, control.Failovers.WaiveHolds)),
		define("POST recovery/unstop", admin, "Resume the replication of a stopped slot", control.UnstopRequest{Why: control.NoReason}, forward((*control.Service).Recovery, control.Recovery.Unstop)),

		define("GET participants", viewer, "List the participants", none{}, (*call).participants),
		define("POST participants", admin, "Probe a participant, and register or change it", control.ParticipantRequest{}, forward((*control.Service).Registry, control.Registry.SetParticipant)),
		define("DELETE participants/{id}", admin, "Remove a participant", none{}, func(c *call, _ none) (*registry.Participant, error) {
			return c.Registry().RemoveParticipant(c.ctx, c.actor, c.id)
		}),

		define("GET recon/cases", viewer, "List up to 500 reconciliation cases", control.CaseFilter{}, (*call).reconCases).withoutArbiter(),
		define("GET recon/cases/{id}", viewer, "Get a reconciliation case with its candidates", none{}, (*call).reconCase).withoutArbiter(),
		define("POST recon/settlements", admin, "Close a reconciliation case, or book or reverse one of the payment service's", control.SettleCaseRequest{}, forward((*control.Service).Support, control.Support.SettleCase)).withoutArbiter(),

		define("GET drift/findings", viewer, "List the unresolved findings, or all of them", findingsQuery{}, (*call).findings),
		define("POST drift/scans", admin, "Scan for drift now", control.DefaultScanRequest(), forward((*control.Service).Drift, control.Drift.Scan)),
		define("POST drift/repairs", admin, "Apply the automatic repairs of some or all findings", control.RepairRequest{}, forward((*control.Service).Drift, control.Drift.Repair)),
		define("POST drift/decisions", admin, "Decide a finding that needs manual review", control.DecideRequest{}, forward((*control.Service).Drift, control.Drift.Decide)),
	}
}

// forward adapts a service method that needs no translation.
func forward[Task, Request, Response any](task func(*control.Service) Task, method func(Task, context.Context, control.Actor, Request) (Response, error)) func(*call, Request) (Response, error) {
	return func(c *call, req Request) (Response, error) { return method(task(c.Service), c.ctx, c.actor, req) }
}
