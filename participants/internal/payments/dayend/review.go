package dayend

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/gateway"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/settings"
	recon "github.com/lockstep-tx/lockstep/region/reconcile/dayend"
)

// This file makes a payment's cases agree with its history.
//
// The cases only show the verdict. Each action on one is checked against the payment's current history, so an outdated case posts
// nothing. A review ends by reading the payment again, and starts over if another process has changed its verdict meanwhile.

// reviewer does that for several payments.
type reviewer struct {
	earlierFacts
	// open has the cases that were open at the start, by payment.
	open map[string][]recon.Finding
	// prepare may complete or end a case of the fresh statement, and stored then receives it.
	prepare func(context.Context, *dayCase) error
	stored  func(*dayCase)
}

func (s *Closer) newReviewer(ctx context.Context, c *settings.Settings) (*reviewer, error) {
	open, err := s.listCases(ctx, "", "", false, -1)
	if err != nil {
		return nil, fmt.Errorf("read the open cases: %w", err)
	}
	r := &reviewer{earlierFacts: earlierFacts{Closer: s, settings: c}, open: map[string][]recon.Finding{}}
	for _, f := range open {
		if id := gateway.PaymentOf(&f); id != "" {
			r.open[id] = append(r.open[id], f)
		}
	}
	return r, nil
}

// Review updates a payment's cases after an operator has changed it.
func (s *Closer) Review(ctx context.Context, payment string) error {
	p, err := s.Payments.OwnPayment(ctx, "", payment)
	if err != nil || !p.History().HasStatements() {
		return err
	}
	c, err := s.Settings.Current(ctx)
	if err != nil {
		return err
	}
	r, err := s.newReviewer(ctx, c)
	if err != nil {
		return err
	}
	return r.review(ctx, payment)
}

func (r *reviewer) review(ctx context.Context, id string) error {
	for {
		p, err := r.Payments.EditHistory(ctx, id, func(p *gateway.Payment) error {
			if err := r.addTo(ctx, p); err != nil {
				return err
			}
			return r.addClosed(ctx, p)
		})
		if err != nil {
			return err
		}
		needed := p.OpenCases()
		if err := r.storeCases(ctx, p, needed); err != nil {
			return err
		}
		if p, err = r.Payments.OwnPayment(ctx, "", id); err != nil {
			return err
		}
		isSame := func(a, b recon.Finding) bool { return a.ID == b.ID && gateway.HaveSameAmounts(&a, &b) }
		if slices.EqualFunc(p.OpenCases(), needed, isSame) {
			return nil
		}
	}
}

// addClosed records the differences whose cases an older release has closed.
func (r *reviewer) addClosed(ctx context.Context, p *gateway.Payment) error {
	for _, f := range p.OpenCases() {
		c, err := r.findCase(ctx, f.ID)
		if err != nil {
			return err
		}
		if c != nil && strings.HasPrefix(c.Outcome, closedPrefix) {
			p.CloseCase(&c.Finding)
		}
	}
	return nil
}

func (r *reviewer) storeCases(ctx context.Context, p *gateway.Payment, needed []recon.Finding) error {
	for _, f := range r.open[p.ID] {
		isNeeded := slices.ContainsFunc(needed, func(other recon.Finding) bool { return other.ID == f.ID })
		if isNeeded || !p.Judges(&f) {
			continue
		}
		if _, err := r.endCase(ctx, f.ID, byDayEnd, "the statements and the postings no longer show this difference"); err != nil {
			return fmt.Errorf("end case %s: %w", f.ID, err)
		}
	}
	r.open[p.ID] = needed
	for _, f := range needed {
		found := &dayCase{f}
		isFresh := gateway.PlaceOf(&f).Statement == r.fresh
		if isFresh {
			if err := r.prepare(ctx, found); err != nil {
				return fmt.Errorf("investigate %.80q: %w", f.Key, err)
			}
		}
		stored, err := r.storeCase(ctx, found.Finding, func(old *dayCase) bool { // It keeps the line's position and the channel's answer.
			return !isFresh && old.Status == recon.StatusOpen && gateway.HaveSameAmounts(&old.Finding, &f)
		})
		if err != nil {
			return fmt.Errorf("store the case of %.80q: %w", f.Key, err)
		}
		if isFresh {
			r.stored(stored)
		}
	}
	return nil
}
