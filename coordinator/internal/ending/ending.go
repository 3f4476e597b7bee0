// Package ending ends a decided transaction whose confirm or cancel keeps failing, or a saga whose step does. It serves lockstep tx end.
//
// The decision stands. The operator either has the missing call sent, possibly to another address, or voids it and has the
// other branches compensated in a new transaction. Every step is safe to repeat, and the result is read back.
package ending

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/posting"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/registry"
)

// Path takes a Request as a POST with the parameters gid and reason. A GET shows that a coordinator can read corrected records.
const Path = "/v1/transaction/end"

// The values of Request.Action.
const (
	Post = "post"
	Void = "void"
)

// Request is what the operator asks for.
type Request struct {
	Action string `json:"action"`
	// Branches are the ids of the branches to post or void. The default is all that have a pending call.
	Branches []string `json:"branches,omitempty"`
	// URL is the correct address of one branch's confirm or cancel.
	URL string `json:"url,omitempty"`
	// Compensation has the branches of the new transaction. Without it, that of a transfer is derived.
	Compensation   []Branch `json:"compensation,omitempty"`
	NoCompensation bool     `json:"no_compensation,omitempty"`
	// Unverified voids a call whose participant cannot be asked whether it has run.
	Unverified bool `json:"unverified,omitempty"`
	DryRun     bool `json:"dry_run,omitempty"`
}

// Validate fails for fields that do not go together.
func (r Request) Validate() error {
	switch {
	case r.Action != Post && r.Action != Void:
		return fmt.Errorf("action: it is neither %s nor %s", Post, Void)
	case r.Action == Post && (r.Compensation != nil || r.NoCompensation || r.Unverified):
		return errors.New("--compensation, --no-compensation and --unverified go only with --void")
	case r.Action == Void && r.URL != "":
		return errors.New("--url goes only with --post")
	case r.Compensation != nil && r.NoCompensation:
		return errors.New("--compensation excludes --no-compensation")
	}
	return nil
}

// Branch is a branch of a compensation, with the field names of the native API.
type Branch struct {
	ID      string          `json:"id"`
	Try     string          `json:"try_url"`
	Confirm string          `json:"confirm_url"`
	Cancel  string          `json:"cancel_url"`
	Account string          `json:"account,omitempty"`
	Payload json.RawMessage `json:"payload"`
}

// Result lists what was done and read back, or in a dry run what would be done.
type Result struct {
	Gid   string   `json:"gid"`
	Steps []string `json:"steps"`
	// Compensation is the gid of the new transaction, if there is one.
	Compensation string `json:"compensation,omitempty"`
}

// Do sends a request to the engine.
type Do func(context.Context, engine.Request) (engine.Reply, error)

// Ender has one view of the deployment. Make one for each request.
type Ender struct {
	// Engine is the runner. Client also checks and plans a new transaction's branches, as for any client.
	Engine, Client Do
	Runner         posting.Runner
	// Deployment is nil without regions. No participant can be inspected then.
	Deployment *posting.Deployment
	// CheckURL fails for an address that a branch may not have.
	CheckURL func(address string) error
	// RequireUpgraded fails if a coordinator cannot read a corrected record. With everyRegion, each region must also answer.
	RequireUpgraded func(ctx context.Context, everyRegion bool) error
	// AwaitReplicated waits until every region's journal has a transaction's end.
	AwaitReplicated func(context.Context, txn.Gid) error
	// IsAlteredRepeat is planning.Planner.IsAlteredRepeat. It is nil without regions.
	IsAlteredRepeat func(context.Context, *txn.State) (bool, error)
}

// run is one request.
type run struct {
	*Ender
	Request
	result Result
	// state is the transaction as it was last read.
	state txn.State
	// skipped has the regions whose replicas do not answer, and are left to replication.
	skipped map[string]bool
}

// End carries out a request. After an error, the result has the steps that were completed.
func (e *Ender) End(ctx context.Context, gid txn.Gid, request Request) (Result, error) {
	r := &run{Ender: e, Request: request, result: Result{Gid: string(gid), Steps: []string{}}, skipped: map[string]bool{}}
	stored, err := e.Engine(ctx, engine.Request{Gid: gid, Want: engine.WantAccepted})
	r.state = stored.State
	r.state.Gid = gid
	if err == nil {
		err = r.check(stored.Trimmed)
	}
	var chosen []int
	if err == nil {
		chosen, err = r.choose()
	}
	switch {
	case err != nil:
	case request.Action == Post:
		err = r.post(ctx, chosen)
	case r.state.Mode == txn.ModeSaga && !r.state.Phase.Commit():
		err = r.voidSaga(ctx)
	default:
		err = r.void(ctx, chosen)
	}
	return r.result, err
}

func (r *run) refuse(code txn.Code, format string, args ...any) error {
	return &txn.Error{Code: code, Gid: r.state.Gid, Mode: r.state.Mode, Phase: r.state.Phase, Text: fmt.Sprintf(format, args...)}
}

func (r *run) note(format string, args ...any) {
	r.result.Steps = append(r.result.Steps, fmt.Sprintf(format, args...))
}

func (r *run) check(isTrimmed bool) error {
	if err := r.Validate(); err != nil {
		return r.refuse(txn.CodeInvalid, "%v", err)
	}
	switch s := &r.state; {
	case s.Phase == txn.PhaseNone:
		return r.refuse(txn.CodeNotFound, "no such transaction")
	case s.Labels[compensatesLabel] != "" && !s.Phase.Decided():
		return r.refuse(txn.CodePhase, "it compensates %q; repeat lockstep tx end --void for that transaction", s.Labels[compensatesLabel])
	case s.Mode == txn.ModeSaga && !s.Phase.Decided() && !s.InDoubt:
		if r.Action != Void {
			return r.refuse(txn.CodePhase, "the saga is not decided; --void aborts it and compensates its steps")
		}
	case !s.Phase.Decided():
		return r.refuse(txn.CodePhase, "it is not decided; it ends at its timeout, by lockstep tx retry if it is stopped, or by lockstep tx resolve if it is in doubt")
	case isTrimmed:
		return r.refuse(txn.CodePhase, "it has ended, and only its outcome is still stored")
	case r.URL != "":
		if err := r.CheckURL(r.URL); err != nil {
			return r.refuse(txn.CodeInvalid, "%v", err)
		}
	}
	return nil
}

// choose returns the indexes of the branches to act on. A transaction that has ended has none.
func (r *run) choose() (chosen []int, _ error) {
	s := &r.state
	for _, id := range r.Branches {
		if !slices.ContainsFunc(s.Branches, func(b txn.Branch) bool { return string(b.ID) == id }) {
			return nil, r.refuse(txn.CodeInvalid, "it has no branch %q", id)
		}
	}
	for i := range s.Branches {
		b := &s.Branches[i]
		isNamed := slices.Contains(r.Branches, string(b.ID))
		// The compensation of a step that has succeeded may only be waiting for a later one, and voiding it would lose money.
		// The same applies to one that has not failed, because its step may have run without an answer.
		needsName := r.Action == Void && s.Mode == txn.ModeSaga && !b.Message && (b.One.Status == txn.OpDone || b.Two.Fails == 0)
		if !s.Phase.Finished() && s.SecondURL(i) != "" && (isNamed || len(r.Branches) == 0 && !needsName && b.Two.Status == txn.OpPending) {
			chosen = append(chosen, i)
		}
	}
	voidsUnnamed := r.Action == Void && r.Unverified && s.Mode == txn.ModeSaga && len(r.Branches) == 0 && len(chosen) > 0
	if candidates := max(len(chosen), uncertainSteps(s)); voidsUnnamed && candidates > 1 {
		return nil, r.refuse(txn.CodeInvalid, "%d steps may have run; name each one that you have checked with --branch", candidates)
	}
	// An operator who discards a rejected message must not void a confirm, or a message that may still arrive, with it.
	if discardsUnnamed := r.Action == Void && len(r.Branches) == 0 && s.HasSetAside(); discardsUnnamed && len(chosen) > 1 {
		return nil, r.refuse(txn.CodeInvalid, "%d calls are pending, including a message that is set aside; name each one to void with --branch", len(chosen))
	}
	if r.URL != "" && len(chosen) > 1 {
		return nil, r.refuse(txn.CodeInvalid, "%d branches have a pending call; name the one that gets the URL with --branch", len(chosen))
	}
	return chosen, nil
}

// uncertainSteps counts an aborted saga's steps that may have run without reporting success.
// It includes those whose compensations have ended, because the operator may have checked one of them.
func uncertainSteps(s *txn.State) (n int) {
	for i, b := range s.Branches {
		isCompensated := b.Two.Status == txn.OpPending || b.Two.Status == txn.OpDone || s.IsVoid(i)
		if !b.Message && b.One.Status != txn.OpDone && isCompensated {
			n++
		}
	}
	return n
}

// send gives the transaction an event, and keeps the resulting state.
func (r *run) send(ctx context.Context, event txn.Event, want engine.Want) error {
	reply, err := r.Engine(ctx, engine.Request{Gid: r.state.Gid, Event: event, Want: want})
	if err == nil {
		r.state = reply.State
	}
	return err
}

// stop keeps the engine from sending the calls that are being judged. The transaction stays listed as stuck until it ends.
func (r *run) stop(ctx context.Context) error {
	if r.state.Stopped {
		return nil
	}
	if err := r.send(ctx, txn.Stop{}, engine.WantAccepted); err != nil {
		return fmt.Errorf("stop it: %w", err)
	}
	r.note("stopped its calls")
	return nil
}

// correct stores the addresses, and waits until the transaction has ended.
func (r *run) correct(ctx context.Context, addresses map[txn.BranchID]string) error {
	if err := r.send(ctx, txn.Correct{Addresses: addresses}, engine.WantPass); err != nil {
		return fmt.Errorf("store the correction: %w", err)
	}
	return r.requireEnded(ctx)
}

// retry sends the pending calls now, and waits until the transaction has ended.
func (r *run) retry(ctx context.Context) error {
	err := r.send(ctx, txn.Retry{}, engine.WantPass)
	if refusal, ok := errors.AsType[*txn.Error](err); ok && refusal.Code == txn.CodePhase { // The engine's own retry has ended it.
		err = r.send(ctx, nil, engine.WantAccepted)
	}
	if err != nil {
		return fmt.Errorf("retry its calls: %w", err)
	}
	return r.requireEnded(ctx)
}

func (r *run) requireEnded(ctx context.Context) error {
	if r.state.Phase.Finished() {
		return r.send(ctx, nil, engine.WantAccepted) // A read waits until the end is durable.
	}
	var failing []string
	for i := range r.state.Branches {
		if b := &r.state.Branches[i]; b.Two.Status == txn.OpPending {
			cause := cmp.Or(b.Two.LastError, "its call waits for another, or the participant is busy, unreachable or not the account's home")
			failing = append(failing, fmt.Sprintf("branch %q: %s", string(b.ID), cause))
		}
	}
	return fmt.Errorf("it has not ended, and its calls are retried: %s", strings.Join(failing, "; "))
}

// participantOf returns the registered participant of an address, or nil.
func (r *run) participantOf(address string) *registry.Participant {
	if r.Deployment == nil {
		return nil
	}
	p, _ := r.Deployment.Table.Split(address)
	return p
}

// intendedConfirm returns the confirm that a branch's other addresses imply. Only a replicated participant's follow one naming.
func (r *run) intendedConfirm(b *txn.Branch, stored string) string {
	directory := func(address string) string {
		path, _, _ := strings.Cut(address, "?")
		return path[:strings.LastIndexByte(path, '/')+1]
	}
	isReplicated := func(address string) bool {
		p := r.participantOf(address)
		return p != nil && p.EffectivePlacement() == registry.Replicated
	}
	switch fromTry := protocol.Sibling(b.Try, protocol.OpTry, protocol.OpConfirm); {
	case b.Message || r.state.Mode != txn.ModeTCC:
	case fromTry != "" && isReplicated(b.Try):
		if path, _, _ := strings.Cut(stored, "?"); path != directory(fromTry)+protocol.OpConfirm {
			return fromTry
		}
	case isReplicated(stored) && directory(stored) == directory(b.Cancel) && protocol.Sibling(stored, protocol.OpConfirm, protocol.OpTry) == "":
		return directory(stored) + protocol.OpConfirm
	}
	return stored
}

// locate returns the databases that must have a TCC branch if it is confirmed at an address, or nil if they cannot be inspected.
// It leaves out the skipped replicas.
func (r *run) locate(s *txn.State, b txn.Branch, confirm string) []posting.Record {
	if r.Deployment == nil || s.Mode != txn.ModeTCC {
		return nil
	}
	b.Confirm = confirm
	records, err := r.Deployment.Locate(s, &b)
	if posting.ReasonOf(err) == posting.Uninspectable { // Locate has no other error.
		return nil
	}
	return slices.DeleteFunc(records, func(record posting.Record) bool { return !record.Home && r.skipped[record.Region] })
}

// homeOf returns the record of the account's home, with another goal.
func homeOf(records []posting.Record, goal posting.Goal) (home []posting.Record) {
	for _, record := range records {
		if record.Home {
			record.Goal = goal
			home = append(home, record)
		}
	}
	return home
}

func regionsOf(records []posting.Record) string {
	regions := make([]string, len(records))
	for i := range records {
		regions[i] = records[i].Region
	}
	return strings.Join(regions, " and ")
}
