package reconcile

import (
	"context"
	"time"

	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
)

// restStep is the period that one scan for unlisted findings covers.
const restStep = 5 * time.Second

// Next lists the findings that f stands for, as far as there is room: those that are listed are repaired or decided first. It says whether there
// are new ones. What is of no time is found again by the next look, or check of whole books.
func (r *Repairer) Next(ctx context.Context, a *arbiter.Arbiter, f *Finding, at time.Time) (bool, error) {
	fresh, done := false, Span{From: f.Of.From, To: f.Of.From}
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
		if found, err = Save(ctx, a, found, at); err != nil {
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
func (r *Repairer) NextAlike(ctx context.Context, a *arbiter.Arbiter, f *Finding, what string, at time.Time) ([]*Finding, error) {
	all, err := List(ctx, a)
	if err != nil {
		return nil, err
	}
	for i := range all {
		rest := &all[i]
		if rest.Rest != Quarantined || !rest.Stands() || findings.Outlived(rest) || rest.Class != f.Class || rest.Region != f.Region || rest.Participant != f.Participant {
			continue
		}
		fresh, err := r.Next(ctx, a, rest, at)
		if err != nil || !fresh {
			return nil, err
		}
		if all, err = List(ctx, a); err != nil {
			return nil, err
		}
		return f.Alike(all, what), nil
	}
	return nil, nil
}
