package retries

import (
	"context"
	"errors"
	"time"
)

// payOut settles today's cycle in each region. Every merchant must be paid its income, which compare has checked against the clients' answers.
// A cycle can be settled only once, so this ends a schedule.
func (p *player) payOut(ctx context.Context) error {
	income := map[string]int64{}
	if err := p.await(ctx, "the books are complete", func() error { return p.addBooks(ctx, 0, income) }); err != nil {
		return err
	}
	request := map[string]any{"cycle": time.Now().UTC().Format(time.DateOnly), "early": true}
	for region := range p.shops {
		var answer struct {
			Settlements []struct {
				Merchant string
				Payouts  []struct{ Amount int64 }
			}
		}
		if err := p.await(ctx, "every merchant is settled", func() error { return p.call(ctx, p.shopURL(region)+"/settlements", nil, request, &answer) }); err != nil {
			return err
		}
		payouts := map[string]int64{}
		for _, settlement := range answer.Settlements {
			for _, payout := range settlement.Payouts {
				payouts[settlement.Merchant] += payout.Amount
			}
		}
		var wrong error
		for _, id := range p.accounts() {
			wrong = errors.Join(wrong, need(payouts[id] == income[booked+id], "%s pays %s %d instead of %d", regionNames[region], id, payouts[id], income[booked+id]))
		}
		if wrong != nil {
			return &Violation{"the payouts equal the payments less the refunds that clients were told", wrong}
		}
	}
	p.outcome.Compared += "; so do the payouts"
	return nil
}
