package schedules

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/chaos/internal/checkout"
)

// This file checks the platform's daily report against the clients' own record.

// totalsOf adds up the opening balances and the committed requests. The suite's merchants pay no fees.
func totalsOf(opening map[string]int64, orders []*order) (totals checkout.Totals) {
	totals.Bank = sumOf(opening, "buyer ")
	totals.Buyers = totals.Bank
	for _, o := range orders {
		if !slices.ContainsFunc(o.Answers, isCommit) {
			continue
		}
		totals.Buyers += sumOf(o.Effects, "buyer ")
		totals.Merchants += sumOf(o.Effects, booked) - sumOf(o.Effects, paidOut)
		totals.Payouts -= sumOf(o.Effects, paidOut)
		switch o.name {
		case deposit.name, accountOpening.name:
			totals.Bank += o.amount
		case withdrawal.name:
			totals.Bank -= o.amount
		case topUp.name, cardSale.name:
			totals.Channels += o.amount
		}
	}
	return totals
}

func sumOf(amounts map[string]int64, prefix string) (sum int64) {
	for name, amount := range amounts {
		if strings.HasPrefix(name, prefix) {
			sum += amount
		}
	}
	return sum
}

// awaitReports waits until today's report closes with these totals in every region.
func (p *player) awaitReports(ctx context.Context, want checkout.Totals) error {
	return p.await(ctx, "the daily report adds up and matches the clients' answers", func() (err error) {
		for region := range p.shops {
			err = errors.Join(err, checkout.CheckReport(ctx, p.http, p.shopURL(region), p.cycle, want))
		}
		return err
	})
}
