package control

import (
	"errors"
	"fmt"
)

// Code identifies the reason for an error. The values are part of the HTTP API.
type Code string

// Error codes.
const (
	Invalid       Code = "invalid"
	Forbidden     Code = "forbidden"
	NotFound      Code = "not_found"
	NotConfigured Code = "not_configured"
	Unavailable   Code = "unavailable"
	// Conflict means that the current state does not allow the request.
	Conflict Code = "conflict"
	// Busy means that another operation is in progress.
	Busy            Code = "busy"
	PreflightFailed Code = "preflight_failed"
	// RegionAlive means that the source of a failover still answers.
	RegionAlive        Code = "region_alive"
	NoWitness          Code = "no_witness"
	RecoveryIncomplete Code = "recovery_incomplete"
	FencingRequired    Code = "fencing_required"
	ConsentRequired    Code = "consent_required"
	PlanChanged        Code = "plan_changed"
	ApprovalRequired   Code = "approval_required"
	MFARequired        Code = "mfa_required"
	// Incomplete means that a change was started and did not fully succeed.
	Incomplete Code = "incomplete"
)

// Error is a refusal or failure with a stable code.
type Error struct {
	Code Code
	// Field is the request field at fault, by its JSON name.
	Field string
	Err   error
	// Action is the suggested next step. Its Kind may be empty.
	Action Action
}

func (e *Error) Error() string {
	if e.Field == "" {
		return e.Err.Error()
	}
	return e.Field + ": " + e.Err.Error()
}

func (e *Error) Unwrap() error { return e.Err }

// CodeOf returns an error's code. Errors without one come from the arbiter, a region or a participant.
func CodeOf(err error) Code {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Code
	}
	return Unavailable
}

func invalid(field, format string, args ...any) *Error {
	return &Error{Code: Invalid, Field: field, Err: fmt.Errorf(format, args...)}
}

func fail(code Code, action Action, format string, args ...any) *Error {
	return &Error{Code: code, Action: action, Err: fmt.Errorf(format, args...)}
}

func (e *Error) in(field string) *Error {
	e.Field = field
	return e
}

// ActionKind names a next step. The CLI shows it as a command, and the console as a link.
type ActionKind string

// Next steps.
const (
	Authenticate     ActionKind = "authenticate"
	CheckArbiter     ActionKind = "check_arbiter"
	CheckRegion      ActionKind = "check_region"
	CheckParticipant ActionKind = "check_participant"
	ShowStatus       ActionKind = "status"
	ShowDetails      ActionKind = "status_details"
	ShowHistory      ActionKind = "history"
	VerifyRegions    ActionKind = "verify"
	WatchRegion      ActionKind = "watch"
	HandOver         ActionKind = "handover"
	Resume           ActionKind = "resume"
	Abort            ActionKind = "abort"
	Unstop           ActionKind = "unstop"
	ListInDoubt      ActionKind = "in_doubt"
	ListDivergence   ActionKind = "divergence"
	SettleDivergence ActionKind = "settle_divergence"
	Resolve          ActionKind = "resolve"
	ListParticipants ActionKind = "participants"
	SetEndpoint      ActionKind = "set_endpoint"
	SetPlacement     ActionKind = "set_placement"
	ProbeParticipant ActionKind = "probe_participant"
	ScanDrift        ActionKind = "scan_drift"
	ListFindings     ActionKind = "findings"
	ListAllFindings  ActionKind = "all_findings"
	ShowFinding      ActionKind = "finding"
	PlanRepairs      ActionKind = "plan_repairs"
	RecoverRegion    ActionKind = "recover"
	ChangeAtRisk     ActionKind = "at_risk"
	ListStuck        ActionKind = "stuck"
	ShowTransaction  ActionKind = "transaction"
	// EndTransaction completes or compensates a half-posted transaction.
	EndTransaction ActionKind = "end_transaction"
	// RecoverParticipant brings back a participant's database.
	RecoverParticipant ActionKind = "recover_participant"
	// ArbiterRestored makes a restored arbiter safe to use.
	ArbiterRestored ActionKind = "arbiter_restored"
	// These end the wait of a self-check by an operator's decision.
	AdmitServer  ActionKind = "admit_server"
	ConfirmMoved ActionKind = "confirm_moved"
	LiftBound    ActionKind = "lift_bound"
	TakeOver     ActionKind = "take_over"
	// These end an operator's intention under --survive region.
	ReturnRegion ActionKind = "return_region"
	AutomationOn ActionKind = "automation_on"
	// These make a regional DTM topic shared.
	ChooseTopic   ActionKind = "choose_topic"
	UpgradeFormat ActionKind = "upgrade_format"
	// Force means to repeat the request with its force option.
	Force ActionKind = "force"
	// Repeat means to send the same request again.
	Repeat ActionKind = "repeat"
	// LeaveOut means to repeat the request without an unreachable region.
	LeaveOut ActionKind = "leave_out"
)

// Action is a suggested next step. Kind decides which fields are set.
type Action struct {
	Kind        ActionKind `json:"kind"`
	Region      string     `json:"region,omitempty"`
	From        string     `json:"from,omitempty"`
	To          string     `json:"to,omitempty"`
	Slots       string     `json:"slots,omitempty"`
	Participant string     `json:"participant,omitempty"`
	Endpoint    string     `json:"endpoint,omitempty"`
	// ID is a finding's id, a gid or a topic.
	ID string `json:"id,omitempty"`
	// Decision is commit or abort.
	Decision string `json:"decision,omitempty"`
	Note     string `json:"note,omitempty"`
}

var (
	resumeOrAbort  = Action{Kind: Resume, Note: "or abort it"}
	awaitOperation = Action{Kind: ShowStatus, Note: "wait for that operation to end; resume or abort it only if its command has stopped"}
	checkArbiter   = Action{Kind: CheckArbiter, Note: "a majority of its members must run"}
)
