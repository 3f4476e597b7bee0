package checkout

import (
	"context"
	"fmt"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
)

// expected returns the balances that follow from the answers so far, and the number of payments.
func (c *Client) expected() (balances map[string]int64, payments int64) {
	balances = map[string]int64{}
	set := func(name string, opening, spent int64) {
		balances[name], balances["held by "+name], balances["paid by "+name] = opening-spent, 0, spent
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for n, times := range c.paid {
		set("buyer "+buyerID(n), deposit, price*int64(len(times)))
	}
	for n, sold := range c.sold {
		set("merchant "+MerchantID(n), 0, -price*sold)
		set("article "+articleID(n), stock, sold)
		payments += sold
	}
	return balances, payments
}

// Replicated waits until every account in every region matches the answers. No payment may be in flight.
func (c *Client) Replicated(ctx context.Context) error {
	want, _ := c.expected()
	return c.http.AwaitBalances(ctx, c.regions, want)
}

// Verify checks the balances and each region's own audit of its orders, and prints the result.
func (c *Client) Verify(ctx context.Context) error {
	if err := c.Replicated(ctx); err != nil {
		return err
	}
	for _, region := range c.regions {
		if err := c.awaitCleanState(ctx, region); err != nil {
			return err
		}
	}
	_, payments := c.expected()
	c.mu.Lock()
	defer c.mu.Unlock()
	fmt.Printf("checked: every region has exactly the %d paid orders and no faults; %d orders declined, %d requests repeated\n", payments, c.declined, c.repeats)
	return nil
}

// awaitCleanState allows time for the orders, which can reach a region after the balances.
func (c *Client) awaitCleanState(ctx context.Context, region string) error {
	for deadline := time.Now().Add(time.Minute); ; {
		var state struct {
			Settled bool
			Faults  []string
		}
		if err := c.http.FetchJSON(ctx, region+"/state?limit=50000", &state); err != nil || state.Settled && len(state.Faults) == 0 {
			return err
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("GET %s/state: settled is %t, with %d faults: %q", region, state.Settled, len(state.Faults), state.Faults[:min(len(state.Faults), 5)])
		}
		if err := bench.Sleep(ctx, time.Second); err != nil {
			return err
		}
	}
}

// posted returns each buyer's number of payments in a region.
func (c *Client) posted(ctx context.Context, region string) ([]int, error) {
	balances, err := c.http.Balances(ctx, region)
	counts := make([]int, len(c.paid))
	for n := range counts {
		counts[n] = int(balances["paid by buyer "+buyerID(n)] / price)
	}
	return counts, err
}

// Backlog returns the largest number of paid orders that a region lacks.
func (c *Client) Backlog(ctx context.Context) (largest int64, _ error) {
	_, payments := c.expected()
	for _, region := range c.regions {
		counts, err := c.posted(ctx, region)
		if err != nil {
			return 0, err
		}
		missing := payments
		for _, n := range counts {
			missing -= int64(n)
		}
		largest = max(largest, missing)
	}
	return largest, nil
}
