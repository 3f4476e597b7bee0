package repair

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/lockstep-tx/lockstep/region/arbiter"
	sender "github.com/lockstep-tx/lockstep/region/posting"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/remote"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// Decide does what a person has decided of a quarantined finding, and writes it down. It may be repeated after an error.
func (r *Repairer) Decide(ctx context.Context, a *arbiter.Arbiter, f *findings.Finding, d findings.Decision) error {
	if err := f.Allows(d.What); err != nil {
		return err
	}
	outcome, status := "accepted without changes", findings.Accepted
	var err error
	switch {
	case d.What == findings.Accept:
	case d.What == findings.Again:
		status = findings.Repaired
		outcome, err = r.again(ctx, a, f)
	case f.Class == findings.Unreplicated:
		status = findings.Repaired
		outcome, err = r.removeUnreplicated(ctx, f)
	case findings.Decided(f) != "":
		status = findings.Repaired
		outcome, err = r.end(ctx, f, d.What)
	case f.Class == findings.NeverTried, f.Class == findings.SetBack, f.Class == findings.LostConfirm, f.Class == findings.LostCancel:
		status = findings.Repaired
		outcome, err = r.AsDecided(ctx, f)
	case f.Class == findings.LegAltered, f.Class == findings.WrongAccount:
		status = findings.Repaired
		outcome, err = r.atParticipant(ctx, f, protocol.Mend)
	case f.Class == findings.EffectMissing:
		status = findings.Repaired
		outcome, err = r.atParticipant(ctx, f, protocol.Restore)
	default:
		status = findings.Repaired
		outcome, err = r.end(ctx, f, d.What)
	}
	f.Decision = &d
	if err != nil {
		f.Outcome = "not done: " + err.Error()
		return errors.Join(err, findings.Put(ctx, f, a))
	}
	f.Status, f.Outcome = status, outcome
	if status == findings.Repaired {
		f.RepairedMillis = time.Now().UnixMilli()
	}
	return findings.Put(ctx, f, a)
}

// AsDecided makes the call that the record's decision asks for: of a commit that was never tried, or of an abort that may still hold.
func (r *Repairer) AsDecided(ctx context.Context, f *findings.Finding) (string, error) {
	var e struct {
		Resend findings.Resend `json:"resend"`
	}
	if err := json.Unmarshal(f.Evidence, &e); err != nil {
		return "", fmt.Errorf("the finding's evidence: %w", err)
	}
	raw, err := json.Marshal(e.Resend)
	if err != nil {
		return "", err
	}
	again := *f
	again.Evidence = raw
	return r.resend(ctx, &again)
}

// end ends a hold by its name: first at the barrier, so that no late call can end it otherwise, then in the books where the
// barrier had no try and ran nothing.
func (r *Repairer) end(ctx context.Context, f *findings.Finding, op string) (string, error) {
	endpoint := r.Participants(f.Region)[f.Participant]
	if endpoint == "" {
		return "", fmt.Errorf("participant %s has no endpoint in %s", f.Participant, f.Region)
	}
	accountSlot := slot.Of(cmp.Or(f.Account, f.Gid))
	record := r.recordOf(f, protocol.Settle, accountSlot)
	if record.Branch.Cancel = record.Branch.Confirm; op == findings.Cancel {
		record.Goal = sender.Released
	}
	if err := r.runner().Send(ctx, record, sender.Finish); err != nil {
		return "", repairError(err)
	}
	evidence, err := json.Marshal(findings.Restore{Gid: f.Gid, Branch: f.Branch, Op: op, What: "effect"})
	if err != nil {
		return "", err
	}
	again := *f
	again.Evidence = evidence
	return r.atParticipant(ctx, &again, protocol.Restore)
}

// again is a repair that a person has asked for once more.
func (r *Repairer) again(ctx context.Context, a *arbiter.Arbiter, f *findings.Finding) (string, error) {
	outcome, err := r.Repair(ctx, f)
	if !errors.Is(err, remote.ErrRefused) || !findings.OfRecord(f) {
		return outcome, err
	}
	all, err := findings.List(ctx, a)
	if err != nil {
		return "", err
	}
	one := []findings.Finding{*f}
	besides(all, one)
	return r.Repair(ctx, &one[0])
}

// Next lists the findings that f stands for, as far as there is room: those that are listed are repaired or decided first. It says whether there
// are new ones. What is of no time is found again by the next look, or check of whole books.
func (r *Repairer) Next(ctx context.Context, a *arbiter.Arbiter, f *findings.Finding, at time.Time) (bool, error) {
	fresh, done := false, messages.Span{From: f.Of.From, To: f.Of.From}
	if f.Of.To > 0 {
		whole, err := r.WholeFrom(ctx)
		if err != nil {
			return false, err
		}
		if done.To = min(max(whole, f.Of.From), f.Of.To); done.To > done.From {
			if err := findings.Outlive(ctx, f, a, done, at); err != nil {
				return false, err
			}
		}
	}
	for done.To < f.Of.To {
		to := min(done.To+restStep.Milliseconds(), f.Of.To)
		found, err := r.Rescan(ctx, done.To, to)
		if err != nil {
			return fresh, err
		}
		if found, err = findings.Save(ctx, a, found, at); err != nil {
			return fresh, err
		}
		full := false
		for i := range found {
			o := &found[i]
			full = full || o.ID == f.ID
			fresh = fresh || o.Rest == "" && findings.KinOf(o) == findings.KinOf(f) && o.FoundMillis == at.UnixMilli()
		}
		if full { // the rest of this time is still left
			break
		}
		done.To = to
	}
	return fresh, findings.MarkListed(ctx, f, a, done, at)
}

// NextAlike lists the next findings of which the same can be decided as of f, when those that are listed are decided; none where there are no
// more, or no room.
func (r *Repairer) NextAlike(ctx context.Context, a *arbiter.Arbiter, f *findings.Finding, what string, at time.Time) ([]*findings.Finding, error) {
	all, err := findings.List(ctx, a)
	if err != nil {
		return nil, err
	}
	for i := range all {
		rest := &all[i]
		if rest.Rest != findings.Quarantined || !rest.Stands() || findings.Outlived(rest) || rest.Class != f.Class || rest.Region != f.Region || rest.Participant != f.Participant {
			continue
		}
		fresh, err := r.Next(ctx, a, rest, at)
		if err != nil || !fresh {
			return nil, err
		}
		if all, err = findings.List(ctx, a); err != nil {
			return nil, err
		}
		return f.Alike(all, what), nil
	}
	return nil, nil
}

// restStep is the period that one scan for unlisted findings covers.
const restStep = 5 * time.Second
