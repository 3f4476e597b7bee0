package careless

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
)

// Differences compares the accounts of all regions with their openings and some changes, and looks for holds.
func (c *Client) Differences(ctx context.Context, changes map[string]int64) (found []string) {
	for _, service := range c.Services {
		for _, region := range c.allRegions() {
			have, err := c.balances(ctx, service.URLs[region]+service.Balances)
			if err != nil {
				return []string{err.Error()}
			}
			for _, account := range c.Accounts {
				if want, held := Opening+changes[service.Name+" "+account], have[account+":"+service.Held]; have[account] != want || held != 0 {
					found = append(found, fmt.Sprintf("%s: account %s has %d and %d held in %s, but the committed transactions give %d", service.Name, account, have[account], held, region, want))
				}
			}
			if status, holds := c.Send(ctx, http.MethodGet, service.URLs[region]+"/lockstep/holds?before=9999999999999", nil); status != http.StatusOK || strings.Contains(holds, "gid") {
				found = append(found, fmt.Sprintf("%s: the holds in %s are %d %s", service.Name, region, status, holds))
			}
		}
	}
	return found
}

func (c *Client) balances(ctx context.Context, address string) (flat map[string]int64, _ error) {
	status, answer := c.Send(ctx, http.MethodGet, address, nil)
	var nested struct{ Balances map[string]int64 }
	err := json.Unmarshal([]byte(answer), &nested)
	if flat = nested.Balances; err == nil && flat == nil {
		err = json.Unmarshal([]byte(answer), &flat)
	}
	if err != nil || status != http.StatusOK {
		return nil, errors.Join(fmt.Errorf("GET %s answered %d %.300s", address, status, answer), err)
	}
	return flat, nil
}
