package dayend

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/history"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/settings"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
)

// This file gives the daily report the bank's side. It reads this region's database.

// BankPosition is nil unless the bank's statement of a day is stored. The note, if any, names a statement that is missing.
func (s *Closer) BankPosition(ctx context.Context, c *settings.Settings, last time.Time) (_ *history.BankPosition, note string, _ error) {
	started, isStarted := s.Started()
	first, err := time.Parse(time.DateOnly, c.Day(started))
	if s.Bank == nil || !isStarted || err != nil {
		return nil, "", err
	}
	name := last.Format(time.DateOnly)
	accounts := []string{store.SharedAccount(store.KindDay, name)}
	for day := first; !day.After(last); day = day.AddDate(0, 0, 1) {
		accounts = append(accounts, bankDayAccount(day.Format(time.DateOnly)))
	}
	stored, readErr := s.Store.LocalAll(ctx, accounts)
	report, err := store.Decode[dayReport](stored[accounts[0]].State)
	if err := cmp.Or(readErr, err); err != nil {
		return nil, "", err
	}
	if stored[bankDayAccount(name)].State.Version == 0 {
		if s.Bank.HasFile(last) {
			note = "the bank's statement of this day was not compared; see GET /day-end/days/" + name
		}
		return nil, note, nil
	}
	balances, hasBegun := accounting.Counters{}, false
	for n, account := range accounts[1:] {
		head, err := store.Decode[bankDay](stored[account].State)
		if err != nil {
			return nil, "", err
		}
		balances.Add(head.Sums, 1)
		hasBegun = hasBegun || head.Digest != ""
		if day := first.AddDate(0, 0, n); hasBegun && head.Digest == "" && s.Bank.HasFile(day) {
			note = fmt.Sprintf("the bank's balance lacks the statement of %s; compare that day with POST /day-end", day.Format(time.DateOnly))
		}
	}
	return &history.BankPosition{Balances: balances, Items: cmp.Or(report.Bank, &reconciled{}).Items}, note, nil
}
