package dayend

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/gateway"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/settings"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
	recon "github.com/lockstep-tx/lockstep/region/reconcile/dayend"
)

// This file finds whose money the revision or dispute of an unknown order is about, and withholds it.

// addTargets completes the adjusted cases from their adjustments.
func (s *Closer) addTargets(ctx context.Context, cases []recon.Finding) error {
	fromMS := int64(-1)
	for _, c := range cases {
		if isAdjusted(c) && (fromMS < 0 || c.FoundMS < fromMS) {
			fromMS = c.FoundMS
		}
	}
	if fromMS < 0 {
		return nil
	}
	args := []any{store.KindAdjustment, fromMS - time.Hour.Milliseconds()} // The clocks of two processes may differ.
	return s.Store.Scan(ctx, "kind = ? AND updated_ms >= ?", args, func(_ string, a store.Account) error {
		made, err := store.Decode[struct {
			Request struct{ Case, Merchant, Buyer string }
		}](a)
		i := slices.IndexFunc(cases, func(c recon.Finding) bool { return c.ID == made.Request.Case })
		if i >= 0 {
			cases[i].Merchant = cmp.Or(cases[i].Merchant, made.Request.Merchant)
		}
		if i >= 0 && made.Request.Buyer != "" {
			cases[i].Outcome += " for buyer " + made.Request.Buyer
		}
		return err
	})
}

// addMerchant gives a dispute the merchant that was credited with its order. cases are those with its key.
func (s *Closer) addMerchant(ctx context.Context, f *recon.Finding, cases []recon.Finding) error {
	if f.Class != recon.Dispute || f.Key == "" {
		return nil
	}
	sales := slices.DeleteFunc(slices.Clone(cases), func(c recon.Finding) bool { return c.Class != recon.Short })
	err := s.addTargets(ctx, sales)
	for _, sale := range sales {
		f.Merchant = cmp.Or(f.Merchant, sale.Merchant)
	}
	return err
}

// Withholding returns what the open cases of unknown orders would take from a merchant, by its currency.
func (s *Closer) Withholding(ctx context.Context, c *settings.Settings, merchant string) (accounting.Counters, error) {
	_, isHome, err := s.Store.Local(ctx, calendarAccount)
	if err == nil && !isHome {
		err = s.Store.CatchUp(ctx, store.KindCase, s.Store.Now().Add(-time.Hour).UnixMilli())
	}
	m, merchantErr := s.Settings.Merchant(ctx, merchant)
	if err := cmp.Or(err, merchantErr); err != nil || m == nil {
		return nil, err
	}
	withheld := accounting.Counters{}
	return withheld, s.Store.Scan(ctx, "due_ms = ? AND state LIKE ?", []any{store.FlagOpenCase, "%merchant%"}, func(_ string, a store.Account) error {
		f, err := store.Decode[dayCase](a)
		_, currency := gateway.CorrectionOf(&f.Finding)
		isDebit := f.OrderNo == "" && f.Correction < 0 // A payment withholds for its own cases.
		if err != nil || !isDebit || f.Merchant == "" || settings.MerchantID(f.Merchant) != merchant {
			return err
		}
		const convertible = 1000 // A smaller amount may round to nothing, which has no quote.
		terms, err := accounting.Quote(max(convertible, -f.Correction), currency, m.Currency, c.Rates, accounting.Price{})
		if err != nil {
			return fmt.Errorf("convert what case %s withholds; add the rate, or close the case: %w", f.ID, err)
		}
		_, line, err := accounting.Adjustment{Account: accounting.Merchant, Currency: currency, Amount: -f.Correction, Terms: terms}.Posting("")
		withheld[m.Currency] += line.Gross
		return err
	})
}
