package reconcile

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
	"github.com/lockstep-tx/lockstep/region/slot"
)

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
	case findings.Decided(f) != "":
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
		return errors.Join(err, findings.Put(ctx, f, a))
	}
	f.Status, f.Outcome = status, outcome
	if status == Repaired {
		f.RepairedMillis = time.Now().UnixMilli()
	}
	return findings.Put(ctx, f, a)
}

// asDecided makes the call that the record's decision asks for: of a commit that was never tried, or of an abort that may still hold.
func (r *Repairer) asDecided(ctx context.Context, f *Finding) (string, error) {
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
	evidence, err := json.Marshal(findings.Restore{Gid: f.Gid, Branch: f.Branch, Op: op, What: "effect"})
	if err != nil {
		return "", err
	}
	again := *f
	again.Evidence = evidence
	return r.atParticipant(ctx, &again, protocol.Restore)
}
