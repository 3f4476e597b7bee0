package schedules

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
)

// addMoney adds every amount that the clients' answers determine, as one region has it.
func (p *player) addMoney(ctx context.Context, region int, into map[string]int64) error {
	err := p.addBalances(ctx, region, into)
	if p.hasService() {
		err = errors.Join(err, p.addBooks(ctx, region, into))
	}
	return err
}

func (p *player) addBalances(ctx context.Context, region int, into map[string]int64) (err error) {
	if p.usesWallets() {
		err = p.addWalletBalances(ctx, region, into)
	}
	if p.hasService() {
		err = errors.Join(err, p.addShopBalances(ctx, region, into))
	}
	if p.hasCustomers() {
		err = errors.Join(err, p.addCustomerBalances(ctx, region, into))
	}
	return err
}

func (p *player) addWalletBalances(ctx context.Context, region int, into map[string]int64) error {
	base := p.d.Regions[region].Tap.URL()
	var wallets struct{ Balances map[string]int64 }
	if err := p.call(ctx, base+p.d.Participant.Balances, nil, nil, &wallets); err != nil {
		return err
	}
	var holds []json.RawMessage
	err := p.call(ctx, fmt.Sprintf("%s/lockstep/holds?before=%d", base, int64(math.MaxInt64/1000)), nil, nil, &holds)
	if err != nil {
		return err
	}
	into["open holds"] = int64(len(holds))
	for _, account := range append(p.accounts(), p.d.Reserved.Spender, p.d.Reserved.Payee, p.d.Reserved.Suspense) {
		if balance, ok := wallets.Balances[account]; ok {
			into[account] = balance
		}
		if into[pointsOf(account)], err = p.points.balance(ctx, account); err != nil {
			return err
		}
	}
	return nil
}

func (p *player) adminURL(region int, path string) string {
	return "http://" + p.d.All()[region].Admin[0] + path
}

// finished fails while a region has an unfinished transaction, other than one that waits for the failing outside service.
func (p *player) finished(ctx context.Context) error {
	query := "status=prepared&status=running&status=aborting"
	if !p.hasStanding(outsideService) {
		query += "&status=committing"
	} else if err := p.onlyMessagesWait(ctx); err != nil {
		return err
	}
	for i, region := range p.d.All() {
		var list struct{ Transactions []json.RawMessage }
		if err := p.call(ctx, p.adminURL(i, "/v1/transactions?"+query), nil, nil, &list); err != nil {
			return err
		}
		if len(list.Transactions) > 0 {
			return fmt.Errorf("%s has %d unfinished transactions, such as %s", region.Name, len(list.Transactions), list.Transactions[0])
		}
	}
	return nil
}

func (p *player) awaitFinished(ctx context.Context) error {
	return p.await(ctx, "every transaction finishes", func() error { return p.finished(ctx) })
}

// drained waits until every transaction has finished and both regions have the same balances.
func (p *player) drained(ctx context.Context) error {
	if err := p.awaitFinished(ctx); err != nil {
		return err
	}
	return p.await(ctx, "both regions have the same balances", func() error {
		inEast, inWest := map[string]int64{}, map[string]int64{}
		if err := errors.Join(p.addBalances(ctx, east, inEast), p.addBalances(ctx, west, inWest)); err != nil {
			return err
		}
		for account, balance := range inWest {
			if inEast[account] != balance {
				return fmt.Errorf("%s has %d in east and %d in west", account, inEast[account], balance)
			}
		}
		return nil
	})
}
