package ending

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/plans"
	"github.com/lockstep-tx/lockstep/region/posting"
	"github.com/lockstep-tx/lockstep/region/protocol"
)

// This file runs the transaction that compensates the posted branches of one with a void branch.
//
// It is stored and stopped before the void. Status therefore lists it until it has committed, also if an account lacks the funds.
// Its gid follows from the original's, so a repeat of the command never makes a second one.
// It names the void branches that it offsets. If a later command voids others, it would move the wrong amounts, and is replaced.

const (
	// compensatesLabel has the gid of the original transaction.
	compensatesLabel = "lockstep.compensates"
	// voidLabel has the digest of the void branches' IDs. The compensations of older releases lack it.
	voidLabel = "lockstep.compensates-void"
	// compensationTimeout never passes. A compensation waits for its operator.
	compensationTimeout = 100 * 365 * 24 * time.Hour
)

type compensation struct {
	// state has only a gid and branches until it is stored.
	state txn.State
	// attempt is the number in its gid.
	attempt int
	// voidDigest is the value of voidLabel for a compensation that is not stored yet.
	voidDigest string
}

func compensationGid(original txn.Gid, attempt int) txn.Gid {
	suffix := fmt.Sprint("-compensation-", attempt)
	if len(original)+len(suffix) > txn.GidBytesMax {
		original = txn.Gid(fmt.Sprintf("%x", sha256.Sum256([]byte(original))))
	}
	return original + txn.Gid(suffix)
}

// lastCompensation returns the first of a transaction's compensations that is not aborted. Its phase may be PhaseNone.
func (r *run) lastCompensation(ctx context.Context) (*compensation, error) {
	for attempt := 1; ; attempt++ {
		gid := compensationGid(r.state.Gid, attempt)
		stored, err := r.Engine(ctx, engine.Request{Gid: gid, Want: engine.WantAccepted})
		switch s := stored.State; {
		case err != nil:
			return nil, fmt.Errorf("read the compensation %q: %w", string(gid), err)
		case s.Phase == txn.PhaseNone:
			return &compensation{state: txn.State{Gid: gid}, attempt: attempt}, nil
		case s.Phase.Decided() && !s.Phase.Commit():
		case s.Labels[compensatesLabel] == string(r.state.Gid), stored.Trimmed, s.MayLackBranches():
			return &compensation{state: s, attempt: attempt}, nil
		}
	}
}

// findCompensation returns nil if there is nothing to compensate.
func (r *run) findCompensation(ctx context.Context, void []int) (*compensation, error) {
	var lost, kept []int
	for i := range r.state.Branches {
		switch isVoid := slices.Contains(void, i); {
		case r.state.Branches[i].Message || r.state.Mode != txn.ModeTCC || !r.state.Phase.Commit():
		case isVoid:
			lost = append(lost, i)
		default:
			kept = append(kept, i)
		}
	}
	c, err := r.lastCompensation(ctx)
	if err != nil {
		return nil, err
	}
	voidDigest := r.digestOfBranches(lost)
	isReplaced := c.state.Phase == txn.PhasePrepared && r.isOutdated(c, voidDigest)
	if c.state.Phase != txn.PhaseNone && !isReplaced {
		if err := r.requireFitting(ctx, c, lost, kept); err != nil {
			return nil, err
		}
		return c, nil
	}
	branches, err := r.planCompensation(ctx, lost, kept) // It comes first, so that a mistyped request withdraws nothing.
	if err != nil {
		return nil, err
	}
	switch {
	case isReplaced && r.DryRun:
		r.note("would abort the compensation %q", string(c.state.Gid))
		c.state = txn.State{Gid: compensationGid(r.state.Gid, c.attempt+1)}
	case isReplaced:
		if err := r.withdrawOutdated(ctx, c); err != nil {
			return nil, err
		}
		return r.findCompensation(ctx, void)
	}
	if len(branches) == 0 {
		return nil, nil
	}
	c.state.Branches, c.voidDigest = branches, voidDigest
	return c, nil
}

// planCompensation returns the branches that this command would store, if any.
func (r *run) planCompensation(ctx context.Context, lost, kept []int) ([]txn.Branch, error) {
	switch {
	case r.NoCompensation:
		return nil, nil
	case r.Compensation != nil:
		return r.branchesOf(r.Compensation)
	case len(lost) == 0 || len(kept) == 0:
		return nil, nil
	}
	derived, err := r.reverseTransfer(ctx, lost, kept)
	if err != nil {
		return nil, r.refuse(txn.CodeInvalid, "its compensation cannot be derived, because %v. Pass --compensation FILE, or --no-compensation", err)
	}
	return r.branchesOf(derived)
}

// requireFitting checks a compensation that an older release has stored, and that the operator has not named.
// That release kept it when a later command voided other branches, so it may refund a debit that was never posted.
func (r *run) requireFitting(ctx context.Context, c *compensation, lost, kept []int) error {
	_, isLabelled := c.state.Labels[voidLabel]
	if isLabelled || c.state.Phase != txn.PhasePrepared || r.Compensation != nil {
		return nil
	}
	derived, err := r.reverseTransfer(ctx, lost, kept)
	if err == nil && !hasBranches(&c.state, derived) {
		err = errors.New("the void branch needs another")
	}
	if err != nil {
		return r.refuse(txn.CodePhase, "an older release has stored the compensation %q, and it cannot be confirmed, because %v. "+
			"Check it with lockstep tx show, and pass --compensation FILE or --no-compensation", string(c.state.Gid), err)
	}
	return nil
}

// withdrawOutdated aborts a compensation, unless it is this command's own view that is outdated.
// A void ends every pending call, so two commands that see the same pending calls void the same branches.
func (r *run) withdrawOutdated(ctx context.Context, c *compensation) error {
	current, err := r.Engine(ctx, engine.Request{Gid: r.state.Gid, Want: engine.WantAccepted})
	if err != nil {
		return fmt.Errorf("read the transaction again: %w", err)
	}
	hasSameStatus := func(a, b txn.Branch) bool { return a.Two.Status == b.Two.Status }
	if !slices.EqualFunc(current.State.Branches, r.state.Branches, hasSameStatus) {
		return r.refuse(txn.CodePhase, "one of its calls has ended meanwhile, so nothing was changed; check it with lockstep tx show, and repeat the command")
	}
	return r.abortCompensation(ctx, c)
}

// isOutdated reports whether this command must not commit a compensation that an earlier one has stored.
func (r *run) isOutdated(c *compensation, voidDigest string) bool {
	if r.NoCompensation || r.Compensation != nil && !hasBranches(&c.state, r.Compensation) {
		return true
	}
	stored, isLabelled := c.state.Labels[voidLabel]
	if !isLabelled { // The void branches can still change until the original has ended.
		return !r.state.Phase.Finished()
	}
	return stored != voidDigest
}

// digestOfBranches fits in a label, however many branches there are.
func (r *run) digestOfBranches(indexes []int) string {
	var ids []txn.BranchID
	for _, i := range indexes {
		ids = append(ids, r.state.Branches[i].ID)
	}
	return fmt.Sprintf("%x", sha256.Sum256(fmt.Appendf(nil, "%q", ids)))
}

// hasBranches compares a stored compensation with the requested one.
func hasBranches(s *txn.State, requested []Branch) bool {
	return slices.EqualFunc(s.Branches, requested, func(stored txn.Branch, b Branch) bool {
		was, wasErr := clientsFields(stored.Payload)
		is, isErr := clientsFields(b.Payload)
		hasSameFields := wasErr == nil && isErr == nil && fmt.Sprintf("%s", was) == fmt.Sprintf("%s", is)
		hasSamePayload := hasSameFields || bytes.Equal(stored.Payload, b.Payload)
		return string(stored.ID) == b.ID && stored.Confirm == b.Confirm && stored.Account == b.Account && hasSamePayload
	})
}

// clientsFields returns the members of a payload, without its plan.
func clientsFields(payload []byte) (fields map[string]json.RawMessage, _ error) {
	if err := json.Unmarshal(payload, &fields); err != nil || fields == nil {
		return nil, errors.New("a payload is no JSON object")
	}
	delete(fields, plans.Field)
	return fields, nil
}

func (r *run) branchesOf(requested []Branch) (branches []txn.Branch, _ error) {
	if len(requested) == 0 {
		return nil, r.refuse(txn.CodeInvalid, "the compensation has no branches")
	}
	for _, b := range requested {
		if b.ID == "" || slices.ContainsFunc(branches, func(other txn.Branch) bool { return string(other.ID) == b.ID }) {
			return nil, r.refuse(txn.CodeInvalid, "each branch of the compensation needs an id of its own")
		}
		for _, address := range []string{b.Try, b.Confirm, b.Cancel} {
			if err := r.CheckURL(address); err != nil {
				return nil, r.refuse(txn.CodeInvalid, "branch %q of the compensation needs try_url, confirm_url and cancel_url: %v", b.ID, err)
			}
		}
		branches = append(branches, txn.Branch{ID: txn.BranchID(b.ID), Try: b.Try, Confirm: b.Confirm, Cancel: b.Cancel, Account: b.Account, Payload: b.Payload})
	}
	return branches, nil
}

// reverseTransfer runs the void branch for the account of the posted one. A lost credit goes back to the payer, and a
// debit that nobody paid is taken from the payee.
func (r *run) reverseTransfer(ctx context.Context, lost, kept []int) ([]Branch, error) {
	if len(lost) != 1 || len(kept) != 1 {
		return nil, errors.New("it does not have exactly one void branch and one other")
	}
	void, posted := homeOf(r.recordsOf(lost[0]), posting.Posted), homeOf(r.recordsOf(kept[0]), posting.Posted)
	if len(void) != 1 || len(posted) != 1 {
		return nil, errors.New("a participant cannot be inspected")
	}
	if err := errors.Join(r.Runner.Describe(ctx, void), r.Runner.Describe(ctx, posted)); err != nil {
		return nil, err
	}
	b, participant := void[0].Branch, r.participantOf(void[0].Branch.Confirm)
	fields, err := clientsFields(b.Payload)
	switch field := participant.AccountField; {
	case err != nil:
		return nil, err
	case txn.PartOf(b.Payload) > 0:
		return nil, errors.New("its branches are parts of one plan")
	case participant != r.participantOf(posted[0].Branch.Confirm) || !isTransfer(void[0].Effects, posted[0].Effects):
		return nil, errors.New("its branches are not a debit and a credit of one amount at one participant")
	case fields[field] == nil || strings.Contains(b.Confirm, "?"):
		return nil, errors.New("the account is not a top-level field of the payload")
	}
	if fields[participant.AccountField], err = json.Marshal(posted[0].Effects[0].Account); err != nil {
		return nil, err
	}
	payload, err := json.Marshal(fields)
	sibling := func(op string) string { return protocol.Sibling(b.Confirm, protocol.OpConfirm, op) }
	return []Branch{{ID: string(b.ID), Try: sibling(protocol.OpTry), Confirm: b.Confirm, Cancel: sibling(protocol.OpCancel), Payload: payload}}, err
}

func isTransfer(x, y []protocol.Effect) bool {
	return len(x) == 1 && len(y) == 1 && x[0].Amount == y[0].Amount && x[0].Currency == y[0].Currency && x[0].Debit != y[0].Debit
}

// advance gives a compensation an event through do.
func (c *compensation) advance(ctx context.Context, do Do, event txn.Event, want engine.Want) error {
	reply, err := do(ctx, engine.Request{Gid: c.state.Gid, Event: event, Want: want})
	if err != nil {
		return fmt.Errorf("the compensation %q: %w", string(c.state.Gid), err)
	}
	c.state = reply.State
	return nil
}

// reserveCompensation stores a compensation, and stops it.
func (r *run) reserveCompensation(ctx context.Context, c *compensation) error {
	if c.state.Phase == txn.PhaseNone {
		options := txn.Options{Durability: r.state.Opt.Durability, Headers: r.state.Opt.Headers, Timeout: compensationTimeout}
		labels := map[string]string{compensatesLabel: string(r.state.Gid), voidLabel: c.voidDigest}
		spec := txn.Spec{Mode: txn.ModeTCC, Opt: options, Branches: c.state.Branches, Digest: compensatesLabel, Labels: labels}
		if err := c.advance(ctx, r.Client, txn.Prepare{Spec: spec}, engine.WantAccepted); err != nil {
			if c.attempt > 1 {
				return fmt.Errorf("the earlier compensation is withdrawn, so repeat the command until another is stored: %w", err)
			}
			return err
		}
		if r.isOutdated(c, c.voidDigest) || c.state.Labels[voidLabel] == "" { // The Prepare was taken for a repeat.
			return r.refuse(txn.CodePhase, "another command has just stored a different compensation %q; wait for that command, and then repeat this one", string(c.state.Gid))
		}
	}
	r.result.Compensation = string(c.state.Gid)
	if c.state.Phase != txn.PhasePrepared || c.state.Stopped {
		return nil
	}
	return c.advance(ctx, r.Engine, txn.Stop{}, engine.WantAccepted)
}

// compensate commits without the checks of a client's commit. It has made the tries itself, and is unbalanced on purpose.
func (r *run) compensate(ctx context.Context, c *compensation) error {
	if err := r.reserveCompensation(ctx, c); err != nil {
		return err
	}
	if c.state.Phase == txn.PhasePrepared {
		for i := range c.state.Branches {
			record := posting.Routed(&c.state, &c.state.Branches[i], posting.Held, 0)
			record.Epoch = c.state.Epoch
			if err := r.Runner.Send(ctx, record, posting.Finish); err != nil {
				return fmt.Errorf("the void is stored, but its compensation %q stays stopped and listed; remove the cause and repeat the command: %w", string(c.state.Gid), err)
			}
		}
		if err := c.advance(ctx, r.Engine, txn.Retry{}, engine.WantAccepted); err != nil {
			return err
		}
		if err := c.advance(ctx, r.Engine, txn.Submit{Spec: txn.Spec{Mode: txn.ModeTCC}}, engine.WantPass); err != nil {
			return err
		}
	}
	if c.state.Phase != txn.PhaseCommitted {
		return fmt.Errorf("the compensation %q is %s; see lockstep tx show, and repeat the command when it has ended", string(c.state.Gid), c.state.Phase)
	}
	return r.readBack(ctx, &c.state)
}

// dropCompensation aborts a compensation that an earlier command has stored and not committed.
func (r *run) dropCompensation(ctx context.Context) error {
	c, err := r.lastCompensation(ctx)
	if err != nil || c.state.Phase != txn.PhasePrepared {
		return err
	}
	return r.abortCompensation(ctx, c)
}

func (r *run) abortCompensation(ctx context.Context, c *compensation) error {
	if err := c.advance(ctx, r.Engine, txn.Retry{}, engine.WantAccepted); err != nil {
		return err
	}
	if err := c.advance(ctx, r.Engine, txn.Abort{Mode: txn.ModeTCC, Reason: "an operator has withdrawn this compensation"}, engine.WantDecided); err != nil {
		return err
	}
	r.note("aborted the compensation %q", string(c.state.Gid))
	return nil
}
