package reconcile

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/region/arbiter"
	sender "github.com/lockstep-tx/lockstep/region/posting"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// What a person decides of a finding that has no authority.
const (
	// Accept: it stays as it is.
	Accept = "accept"
	// Confirm and Cancel: the branch is ended so at its participant.
	Confirm = "confirm"
	Cancel  = "cancel"
	// Again: the repair that was refused, or has failed too often, is tried once more.
	Again = "again"
)

// Decision is what a person decided of a quarantined finding.
type Decision struct {
	What   string `json:"what"` // accept, confirm, cancel or again
	Reason string `json:"reason"`
	Who    string `json:"who"`
	At     int64  `json:"at"` // unix ms
}

// Options are what a person may decide of a finding; none where it is not quarantined.
func (f *Finding) Options() []string {
	switch {
	case f.Rest != "" && f.Stands(): // the others are decided when they are listed
		return []string{Accept}
	case f.Status != Quarantined:
		return nil
	case f.Repair != "" && f.decided() == "":
		return []string{Accept, Again}
	case f.Repair != "":
		return []string{Accept, Again, f.decided()}
	case f.Class == Unreplicated && isMend(f.Evidence):
		return []string{Accept, Cancel}
	case f.wasPosted():
		return []string{Accept} // what it moved is evened out by a payment
	case f.decided() != "":
		return []string{Accept, f.decided()}
	case f.Class == NeverTried, f.Class == LostConfirm, f.Class == SetBack && f.Branch != "":
		return []string{Accept, Confirm}
	case f.Class == LostCancel && f.Repair == "":
		return []string{Accept, Cancel}
	case f.Unproven && f.lostEffect() != "":
		return []string{Accept, f.lostEffect()}
	case f.Class == PhantomHold:
		return []string{Accept, Cancel} // no barrier knows its try: a confirm would post what nobody has checked
	case (f.Class == TxMissing || f.Class == StatusFlipped) && f.ofHold():
		return []string{Accept, Confirm, Cancel}
	}
	return []string{Accept}
}

// Allows is nil where what is among the finding's Options; else the error names those.
func (f *Finding) Allows(what string) error {
	if !slices.Contains(f.Options(), what) {
		return fmt.Errorf("finding %s of class %s is %s: of %q nothing can be decided; possible: %v", f.ID, f.Class, f.Status, what, f.Options())
	}
	return nil
}

// Decide does what a person has decided of a quarantined finding, and writes it down. It may be repeated after an error.
func (r *Repairer) Decide(ctx context.Context, a *arbiter.Arbiter, f *Finding, d Decision) error {
	if err := f.Allows(d.What); err != nil {
		return err
	}
	outcome, status := "accepted without changes", Accepted
	var err error
	switch {
	case d.What == Accept:
	case d.What == Again:
		status = Repaired
		outcome, err = r.again(ctx, a, f)
	case f.Class == Unreplicated:
		status = Repaired
		outcome, err = r.removeUnreplicated(ctx, f)
	case f.decided() != "":
		status = Repaired
		outcome, err = r.end(ctx, f, d.What)
	case f.Class == NeverTried, f.Class == SetBack, f.Class == LostConfirm, f.Class == LostCancel:
		status = Repaired
		outcome, err = r.asDecided(ctx, f)
	case f.Class == EffectMissing:
		status = Repaired
		outcome, err = r.atParticipant(ctx, f, protocol.Restore)
	default:
		status = Repaired
		outcome, err = r.end(ctx, f, d.What)
	}
	f.Decision = &d
	if err != nil {
		f.Outcome = "not done: " + err.Error()
		return errors.Join(err, f.put(ctx, a))
	}
	f.Status, f.Outcome = status, outcome
	if status == Repaired {
		f.RepairedMillis = time.Now().UnixMilli()
	}
	return f.put(ctx, a)
}

// asDecided makes the call that the record's decision asks for: of a commit that was never tried, or of an abort that may still hold.
func (r *Repairer) asDecided(ctx context.Context, f *Finding) (string, error) {
	var e struct {
		Resend resend `json:"resend"`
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
func (r *Repairer) end(ctx context.Context, f *Finding, op string) (string, error) {
	endpoint := r.Participants(f.Region)[f.Participant]
	if endpoint == "" {
		return "", fmt.Errorf("participant %s has no endpoint in %s", f.Participant, f.Region)
	}
	accountSlot := slot.Of(cmp.Or(f.Account, f.Gid))
	record := r.recordOf(f, protocol.Settle, accountSlot)
	if record.Branch.Cancel = record.Branch.Confirm; op == Cancel {
		record.Goal = sender.Released
	}
	if err := r.runner().Send(ctx, record, sender.Finish); err != nil {
		return "", repairError(err)
	}
	evidence, err := json.Marshal(restore{Gid: f.Gid, Branch: f.Branch, Op: op, What: "effect"})
	if err != nil {
		return "", err
	}
	again := *f
	again.Evidence = evidence
	return r.atParticipant(ctx, &again, protocol.Restore)
}
