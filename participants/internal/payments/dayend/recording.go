package dayend

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/gateway"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/history"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/problem"
	recon "github.com/lockstep-tx/lockstep/region/reconcile/dayend"
)

// This file stores what a comparison has found. A payment's lines go into its history, which decides its cases.
// Any other finding is a case by itself.

// recording is that work for one statement.
type recording struct {
	*reviewer
	attempt *attempt
	compared
	early bool
	// own has the payments among the readings that exist. standing has this statement's cases by id.
	own      map[string]bool
	standing map[string]*dayCase
}

func (r *recording) run(ctx context.Context) error {
	r.own, r.standing = map[string]bool{}, map[string]*dayCase{}
	r.fresh, r.prepare, r.stored = r.attempt.Statement, r.prepareCase, r.noteCase
	for _, id := range slices.Sorted(maps.Keys(r.readings)) {
		if err := r.recordPayment(ctx, id); err != nil {
			return fmt.Errorf("payment %s: %w", id, err)
		}
	}
	if err := r.reviewOthers(ctx); err != nil {
		return err
	}
	for range maxStoreTries - 1 {
		if err := r.storeOtherFindings(ctx); !errors.Is(err, errAdjusted) {
			return err
		}
	}
	return r.storeOtherFindings(ctx)
}

func (r *recording) recordPayment(ctx context.Context, id string) error {
	reading := *r.readings[id]
	reading.Number, reading.IsPartial = r.attempt.number, len(r.unreadable) > 0
	_, err := r.Payments.EditHistory(ctx, id, func(p *gateway.Payment) error {
		isMentioned := len(reading.Lines)+len(reading.Missing) > 0
		if isMentioned || p.History().Mentions(reading.Statement) {
			p.History().Add(reading)
		}
		return nil
	})
	if problem.IsNotFound(err) {
		return nil
	} else if err != nil {
		return err
	}
	r.own[id] = true
	return r.review(ctx, id)
}

// reviewOthers judges the channel's other open cases again, because a refund's result may have ended one.
func (r *recording) reviewOthers(ctx context.Context) error {
	for _, id := range slices.Sorted(maps.Keys(r.open)) {
		if r.readings[id] != nil || !slices.ContainsFunc(r.open[id], func(f recon.Finding) bool { return f.Channel == r.attempt.Channel }) {
			continue
		}
		if err := r.review(ctx, id); err != nil && !problem.IsNotFound(err) {
			return fmt.Errorf("payment %s: %w", id, err)
		}
	}
	return nil
}

// prepareCase adds the position of a case's line, and asks the channel.
func (r *recording) prepareCase(ctx context.Context, c *dayCase) error {
	for _, f := range r.findings {
		isItsLine := f.Theirs != nil && c.Theirs != nil && f.Theirs.AtMS == c.Theirs.AtMS && f.Theirs.Signed() == c.Theirs.Signed()
		switch isUnlisted := f.Theirs == nil && c.Class == recon.Long; {
		case f.Key != c.Key:
		case isUnlisted && f.Class == recon.StateDiffers:
			c.Text = f.Text
		case isUnlisted, isItsLine:
			c.File, c.Part, c.Line, c.Raw, c.Candidates = f.File, f.Part, f.Line, f.Raw, f.Candidates
		}
	}
	return r.investigate(ctx, r.settings, c, r.early)
}

func (r *recording) noteCase(c *dayCase) { r.standing[c.ID] = c }

// isJudged reports whether a payment's history decides a finding of this statement.
func (r *recording) isJudged(f recon.Finding) bool {
	return r.own[gateway.PaymentOf(&f)] && history.IsJudged(f.Class) && !gateway.StandsAlone(&f)
}

const maxStoreTries = 5

// errAdjusted means that the case may now need a revision.
var errAdjusted = errors.New("an operator has adjusted a case during the comparison; repeat it")

func (r *recording) storeOtherFindings(ctx context.Context) error {
	all, err := r.listCases(ctx, r.attempt.Channel, "", true, -1)
	if err != nil {
		return fmt.Errorf("read the channel's cases: %w", err)
	}
	byKey := map[string][]recon.Finding{}
	for _, f := range all {
		byKey[f.Key] = append(byKey[f.Key], f)
	}
	earlier := slices.DeleteFunc(all, func(f recon.Finding) bool { return f.Day != r.attempt.Day || r.isJudged(f) })
	if err := r.addTargets(ctx, earlier); err != nil {
		return fmt.Errorf("read the cases' adjustments: %w", err)
	}
	findings := slices.DeleteFunc(slices.Clone(r.findings), func(f recon.Finding) bool {
		isLateOrRepeated := f.Class == recon.TimeDiffers && r.own[gateway.PaymentOf(&f)] // The history knows which.
		return r.isJudged(f) || isLateOrRepeated
	})
	isComplete := len(r.unreadable) == 0
	for _, f := range lessAdjusted(r.attempt.Statement, earlier, findings, isComplete) {
		markRepeat(&f, byKey[f.Key])
		if err := r.addMerchant(ctx, &f, byKey[f.Key]); err != nil {
			return fmt.Errorf("find the merchant of %.80q: %w", f.Key, err)
		}
		f.Status = recon.StatusOpen
		f.Correction, _ = gateway.CorrectionOf(&f)
		found := &dayCase{f}
		if err := r.investigate(ctx, r.settings, found, r.early); err != nil {
			return fmt.Errorf("investigate %.80q: %w", f.Key, err)
		}
		stored, err := r.openCase(ctx, found.Finding)
		if err != nil {
			return fmt.Errorf("store the case of %.80q: %w", f.Key, err)
		}
		if isAdjusted(stored.Finding) {
			return errAdjusted
		}
		r.noteCase(stored)
	}
	for _, f := range earlier {
		if isGone := f.Status == recon.StatusOpen && r.standing[f.ID] == nil; !isGone || !isComplete && f.Class != recon.BadLine {
			continue
		}
		ended, err := r.endCase(ctx, f.ID, byDayEnd, noLongerFound)
		if err != nil {
			return fmt.Errorf("end case %s: %w", f.ID, err)
		}
		if isAdjusted(ended.Finding) {
			return errAdjusted
		}
	}
	return nil
}

// count adds the statement's cases to its result.
func (r *recording) count(result *reconciled) {
	for _, c := range r.standing {
		if c.Status == recon.StatusOpen {
			result.Cases++
		} else if c.Who == byDayEnd {
			result.Resolved++
		}
	}
}
