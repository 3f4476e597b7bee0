package proc

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
)

// Balances asks each region's participant what the accounts that have their home there have, in minor units.
func (d *Deployment) Balances(ctx context.Context) (map[string]int64, error) {
	return d.HomeBalances(ctx, d.Members()[0])
}

// HomeBalances is Balances for any participant.
func (d *Deployment) HomeBalances(ctx context.Context, m *Member) (map[string]int64, error) {
	out := map[string]int64{}
	for i, r := range d.Regions {
		all, err := m.BalancesIn(ctx, i)
		if err != nil {
			return nil, fmt.Errorf("balances in %s: %w", r.Name, err)
		}
		for _, id := range r.Accounts {
			n, ok := all[id]
			if !ok {
				return nil, fmt.Errorf("balances in %s: there is no account %s", r.Name, id)
			}
			out[id] = n
		}
	}
	return out, nil
}

// BalancesIn returns every value of the balances route in one region.
func (m *Member) BalancesIn(ctx context.Context, region int) (map[string]int64, error) {
	status, raw, err := Send(ctx, http.MethodGet, m.URLs[region]+m.Balances, nil, nil)
	if err != nil {
		return nil, err
	}
	if status != http.StatusOK {
		return nil, fmt.Errorf("GET %s answered %d %.200s", m.Balances, status, raw)
	}
	var nested struct{ Balances map[string]int64 }
	if err := json.Unmarshal(raw, &nested); err == nil && len(nested.Balances) > 0 {
		return nested.Balances, nil
	}
	flat := map[string]int64{}
	if err := json.Unmarshal(raw, &flat); err != nil {
		return nil, errors.Join(errors.New(`neither {"balances":{"account":minor}} nor {"account":minor}`), err)
	}
	return flat, nil
}
