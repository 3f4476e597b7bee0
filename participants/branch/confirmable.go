package branch

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/region/protocol"
)

// This file tells a coordinator whether a transaction's confirms would succeed, and what they would change.

// holdKeeper is a Movable that stores the payload of each hold, as those of package replicated do.
type holdKeeper interface {
	// Confirmable answers a query whose branches are all served. It leaves out the changes.
	Confirmable(ctx context.Context, query protocol.CommitQuery, names []string) (protocol.CommitAnswer, error)
	// CheckRepeatedTry fails if the branch is held for another request. It takes the decoded payload.
	CheckRepeatedTry(ctx context.Context, name string, k barrier.BranchKey, payload any) error
	// ReleaseLostHold follows a cancel that the barrier has answered by itself. It fails if the branch may still be held.
	ReleaseLostHold(ctx context.Context, name string, k barrier.BranchKey, payload []byte) error
	// Changes returns nil if nothing is declared as conserved.
	Changes(name string, payload []byte) ([]protocol.Change, error)
}

func (p *Participant) serveConfirmable(w http.ResponseWriter, r *http.Request) {
	var query protocol.CommitQuery
	var answer protocol.CommitAnswer
	err := readJSON(w, r, &query)
	if err == nil && len(query.Branches) > inspectMax {
		err = fmt.Errorf("%w: %d branches; at most %d are answered", barrier.ErrInvalid, len(query.Branches), inspectMax)
	}
	if err == nil {
		answer, err = p.confirmable(r.Context(), query)
	}
	if err == nil && query.Repeat {
		err = p.addConfirmed(r.Context(), query, &answer)
	}
	p.answer(w, "confirmable", answer, err)
}

// addConfirmed completes the answer about a repeat from the barrier, which also knows the branches that no holdKeeper stores.
func (p *Participant) addConfirmed(ctx context.Context, query protocol.CommitQuery, answer *protocol.CommitAnswer) error {
	if err := p.barrier.CheckStore(ctx); err != nil { // An empty or outdated database would answer that nothing is posted.
		return err
	}
	confirmed, err := p.barrier.Confirmed(ctx, query.Gid)
	if err != nil {
		return fmt.Errorf("read the confirmed branches of %s: %w", query.Gid, err)
	}
	for _, b := range query.Branches {
		if slices.Contains(answer.Posted, b.ID) || !slices.Contains(confirmed, b.ID) {
			continue
		}
		differs, err := p.isBookedOtherwise(ctx, branchOf(b.Path), barrier.BranchKey{Gid: query.Gid, Branch: b.ID}, b.Payload)
		if err != nil {
			return fmt.Errorf("read branch %s of %s: %w", b.ID, query.Gid, err)
		} else if differs {
			answer.Differing = append(answer.Differing, b.ID)
		}
	}
	answer.Posted = slices.Compact(slices.Sorted(slices.Values(append(answer.Posted, confirmed...))))
	answer.AnyPosted = len(answer.Posted) > 0
	return nil
}

// isBookedOtherwise reports whether a payload has an effect that a posted branch lacks. It is false unless the participant describes both.
func (p *Participant) isBookedOtherwise(ctx context.Context, name string, k barrier.BranchKey, payload []byte) (bool, error) {
	inspectable, hasBooks := p.movable.(Inspectable)
	if !hasBooks || p.effects[name] == nil {
		return false, nil
	}
	legs, err := p.effects[name](payload)
	if errors.Is(err, barrier.ErrInvalid) {
		return true, nil
	} else if err != nil {
		return false, err
	}
	found, err := inspectable.Inspect(ctx, barrier.Reading(p.barrier.DB()), []barrier.BranchKey{k})
	if err != nil || len(found) != 1 || found[0] == nil {
		return false, err
	}
	var books protocol.Books
	if err := json.Unmarshal(found[0], &books); err != nil {
		return false, err
	}
	booked := books.Entries
	for _, leg := range books.Legs { // A ledger may write some entries later.
		booked = append(booked, protocol.Effect{Account: leg.Debit, Amount: leg.Amount}, protocol.Effect{Account: leg.Credit, Amount: leg.Amount})
	}
	return len(booked) > 0 && slices.ContainsFunc(legs, func(leg Held) bool {
		return !slices.ContainsFunc(booked, func(e protocol.Effect) bool { return e.Account == leg.Account && e.Amount == leg.Amount })
	}), nil
}

func (p *Participant) confirmable(ctx context.Context, query protocol.CommitQuery) (answer protocol.CommitAnswer, err error) {
	answer.Branches = make([]protocol.HoldReport, len(query.Branches))
	kept := protocol.CommitQuery{Gid: query.Gid, Repeat: query.Repeat, Describe: query.Describe}
	var names []string
	var positions []int
	for i, b := range query.Branches {
		name := branchOf(b.Path)
		switch op, isServed := p.branches["/"+name+"/"+barrier.OpConfirm]; {
		case !isServed:
			answer.Branches[i] = protocol.HoldReport{Verdict: protocol.HoldMissing, Detail: fmt.Sprintf("no branch is served at %.100q", b.Path), Invalid: true}
		case op.branch != "":
			kept.Branches, names, positions = append(kept.Branches, b), append(names, name), append(positions, i)
		default:
			if answer.Branches[i], err = p.reportTry(ctx, name, barrier.BranchKey{Gid: query.Gid, Branch: b.ID}, b); err != nil {
				return answer, fmt.Errorf("read branch %s of %s: %w", b.ID, query.Gid, err)
			}
		}
	}
	keeper, keeps := p.movable.(holdKeeper)
	if !keeps {
		return answer, nil
	}
	found, err := keeper.Confirmable(ctx, kept, names)
	if err != nil {
		return answer, err
	}
	answer.Held, answer.AnyPosted, answer.Posted, answer.Differing = found.Held, found.AnyPosted, found.Posted, found.Differing
	for _, e := range found.Entries {
		if e.Changes, err = encodedChanges(keeper, e.Name, e.Payload); err != nil {
			return answer, fmt.Errorf("describe branch %s of %s: %w", e.ID, query.Gid, err)
		}
		answer.Entries = append(answer.Entries, e)
	}
	for n, report := range found.Branches {
		if report.Verdict == protocol.HoldMatches || report.Verdict == protocol.HoldPosted || query.Repeat && !report.Invalid {
			if report.Changes, err = encodedChanges(keeper, names[n], kept.Branches[n].Payload); err != nil {
				report = protocol.HoldReport{Verdict: protocol.HoldMissing, Detail: err.Error(), Invalid: true}
			}
		}
		answer.Branches[positions[n]] = report
	}
	return answer, nil
}

// reportTry judges a branch that the participant's author has written without package replicated.
//
// Its rows, its hold and its account's home are separate reads, and the slot can leave or arrive between them.
// A missing hold aborts the transaction. It is therefore reported only if the home was here, at one epoch, before and after the read.
func (p *Participant) reportTry(ctx context.Context, name string, k barrier.BranchKey, b protocol.QueriedBranch) (protocol.HoldReport, error) {
	report, before, err := p.readTryThenHome(ctx, name, k, b)
	if err != nil || report.Verdict != protocol.HoldMissing {
		return report, err
	}
	report, after, err := p.readTryThenHome(ctx, name, k, b)
	if after != before {
		report = protocol.HoldReport{Verdict: protocol.HoldUnknown, Detail: "its account's home is moving"}
	}
	return report, err
}

// readTryThenHome gives no verdict if the account's home is elsewhere. The home is zero if the slot has no fence row.
func (p *Participant) readTryThenHome(ctx context.Context, name string, k barrier.BranchKey, b protocol.QueriedBranch) (protocol.HoldReport, barrier.Home, error) {
	report, err := p.readTry(ctx, name, k, b)
	if err != nil {
		return report, barrier.Home{}, err
	}
	homes, err := p.barrier.State(ctx)
	i := slices.IndexFunc(homes, func(h barrier.Home) bool { return h.Slot == b.Slot })
	if err != nil || i < 0 {
		return report, barrier.Home{}, err
	}
	if !homes[i].Here {
		report = protocol.HoldReport{Verdict: protocol.HoldUnknown, Detail: "its account's home is not here"}
	}
	return report, homes[i], nil
}

func (p *Participant) readTry(ctx context.Context, name string, k barrier.BranchKey, b protocol.QueriedBranch) (protocol.HoldReport, error) {
	ops, err := p.barrier.Ops(ctx, []barrier.BranchKey{k})
	if err != nil {
		return protocol.HoldReport{}, err
	}
	report := protocol.HoldReport{Verdict: protocol.HoldMatches}
	switch found := (protocol.Inspected{Ops: ops[k]}); {
	case found.Confirmed():
		report.Verdict = protocol.HoldPosted
	case !found.Tried() || found.Cancelled():
		report = protocol.HoldReport{Verdict: protocol.HoldMissing, Detail: "it has no successful try"}
	default:
		if report.Detail, err = p.holdDefect(ctx, name, k, b); err != nil {
			return report, err
		} else if report.Detail != "" {
			report.Verdict = protocol.HoldMissing
		}
	}
	return report, nil
}

// holdDefect says why a successful try does not cover its branch, or returns "".
func (p *Participant) holdDefect(ctx context.Context, name string, k barrier.BranchKey, b protocol.QueriedBranch) (string, error) {
	if isDropped, err := p.isDroppedDebit(ctx, name, k, b); err != nil {
		return "", err
	} else if isDropped {
		return "its hold was released when its account left this region", nil
	}
	return p.heldOtherwise(ctx, name, k, b.Payload)
}

// heldOtherwise describes a hold that is none of a payload's effects. It returns "" also if the participant does not describe both.
func (p *Participant) heldOtherwise(ctx context.Context, name string, k barrier.BranchKey, payload []byte) (string, error) {
	holder, describesHolds := p.movable.(Holder)
	if !describesHolds || p.effects[name] == nil {
		return "", nil
	}
	legs, err := p.effects[name](payload)
	if errors.Is(err, barrier.ErrInvalid) {
		return err.Error(), nil
	} else if err != nil {
		return "", err
	}
	held, err := holder.Held(ctx, p.barrier.DB(), []barrier.BranchKey{k})
	hold, isDescribed := held[k]
	isEffect := func(leg Held) bool { return leg.Account == hold.Account && leg.Amount == hold.Amount }
	if err != nil || !isDescribed || len(legs) == 0 || slices.ContainsFunc(legs, isEffect) {
		return "", err
	}
	return fmt.Sprintf("it was tried for another request, with %d at account %q", hold.Amount, hold.Account), nil
}

// changes returns the value of protocol.ChangesHeader for a job that has succeeded, or "".
func (j *job) changes() (string, error) {
	if j.op.keeper == nil || j.op.op != barrier.OpTry || !j.call.Fence.Given() || j.overGRPC {
		return "", nil
	}
	return encodedChanges(j.op.keeper, j.op.branch, j.payload)
}

func encodedChanges(keeper holdKeeper, name string, payload []byte) (string, error) {
	changes, err := keeper.Changes(name, payload)
	if changes == nil || err != nil {
		return "", err
	}
	text, err := json.Marshal(changes)
	return string(text), err
}

// repeatCheck returns what may still fail a call that the barrier has answered as a repeat or as a cancel without a try, or nil.
func (p *Participant) repeatCheck(j *job) func() error {
	k := barrier.BranchKey{Gid: j.call.Gid, Branch: j.call.BranchID}
	if j.op.keeper != nil && j.op.op == barrier.OpCancel {
		return func() error { return j.op.keeper.ReleaseLostHold(j.ctx, j.op.branch, k, j.payload) }
	}
	if p.mayRepeatUntrackedDebit(j) {
		return func() error { return p.barrier.RefuseDroppedTry(j.ctx, j.call) }
	}
	comparesHold := j.op.keeper != nil && j.op.op == barrier.OpTry
	comparesPlan := p.planner != nil && mayBePlannedAnew(j)
	if !comparesHold && !comparesPlan {
		return nil
	}
	return func() error {
		if comparesHold {
			payload, err := j.op.decode(j.payload, j.overGRPC)
			if err != nil {
				return fmt.Errorf("%w: payload: %w", barrier.ErrInvalid, err)
			}
			if err := j.op.keeper.CheckRepeatedTry(j.ctx, j.op.branch, k, payload); err != nil {
				return err
			}
		}
		if comparesPlan {
			return p.checkPostedPlan(j.ctx, branchOf(j.op.path), k, j.payload)
		}
		return nil
	}
}
