package retries

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"slices"
)

// balances reads every account as one region has it.
func (r *run) balances(ctx context.Context, region int) (map[string]int64, error) {
	base := r.d.Regions[region].Tap.URL()
	var wallets struct{ Balances map[string]int64 }
	if err := r.call(ctx, base+r.d.Participant.Balances, nil, nil, &wallets); err != nil {
		return nil, err
	}
	var holds []json.RawMessage
	err := r.call(ctx, fmt.Sprintf("%s/lockstep/holds?before=%d", base, int64(math.MaxInt64/1000)), nil, nil, &holds)
	if err != nil {
		return nil, err
	}
	out, reserved := map[string]int64{"open holds": int64(len(holds))}, r.d.Reserved
	for _, account := range slices.Concat(r.d.Regions[east].Accounts, r.d.Regions[west].Accounts, []string{reserved.Spender, reserved.Payee, reserved.Suspense}) {
		if balance, ok := wallets.Balances[account]; ok {
			out[account] = balance
		}
		if out[pointsOf(account)], err = r.points.balance(ctx, account); err != nil {
			return nil, err
		}
	}
	if r.payments() {
		err = r.addShopBalances(ctx, region, out)
	}
	return out, err
}

func (r *run) adminURL(region int, path string) string {
	return "http://" + r.d.All()[region].Admin[0] + path
}

// finished waits until no region has an unfinished transaction.
func (r *run) finished(ctx context.Context) error {
	return eventually(ctx, func() error {
		for i, region := range r.d.All() {
			var list struct{ Transactions []json.RawMessage }
			if err := r.call(ctx, r.adminURL(i, "/v1/transactions?status=prepared&status=running&status=committing&status=aborting"), nil, nil, &list); err != nil {
				return err
			}
			if len(list.Transactions) > 0 {
				return fmt.Errorf("%s has %d unfinished transactions, such as %s", region.Name, len(list.Transactions), list.Transactions[0])
			}
		}
		return nil
	})
}

// drained waits until every transaction has finished and both regions have the same balances.
func (r *run) drained(ctx context.Context) error {
	if err := r.finished(ctx); err != nil {
		return err
	}
	return eventually(ctx, func() error {
		var both [2]map[string]int64
		for i := range both {
			var err error
			if both[i], err = r.balances(ctx, i); err != nil {
				return err
			}
		}
		for account, balance := range both[west] {
			if both[east][account] != balance {
				return fmt.Errorf("%s has %d in east and %d in west", account, both[east][account], balance)
			}
		}
		return nil
	})
}
