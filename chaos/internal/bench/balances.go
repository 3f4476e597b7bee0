package bench

import (
	"context"
	"fmt"
	"maps"
	"time"
)

const (
	pollEvery = 100 * time.Millisecond
	// stallLimit is how long wrong balances may stay unchanged before they count as final.
	stallLimit = time.Minute
)

// Balances returns a participant's answer to GET /balances.
func (h HTTP) Balances(ctx context.Context, base string) (map[string]int64, error) {
	var answer struct{ Balances map[string]int64 }
	err := h.FetchJSON(ctx, base+"/balances", &answer)
	return answer.Balances, err
}

// AwaitBalances waits until every participant has all of the wanted balances.
func (h HTTP) AwaitBalances(ctx context.Context, bases []string, want map[string]int64) error {
	for _, base := range bases {
		if err := h.awaitBalances(ctx, base, want); err != nil {
			return err
		}
	}
	return nil
}

func (h HTTP) awaitBalances(ctx context.Context, base string, want map[string]int64) error {
	var previous map[string]int64
	for changed := time.Now(); ; {
		got, err := h.Balances(ctx, base)
		if err != nil {
			return err
		}
		wrong := compare(got, want)
		if wrong == nil {
			return nil
		}
		if !maps.Equal(got, previous) {
			previous, changed = got, time.Now()
		} else if time.Since(changed) > stallLimit {
			return fmt.Errorf("the money at %s does not match the clients' answers: %w", base, wrong)
		}
		if err := Sleep(ctx, pollEvery); err != nil {
			return err
		}
	}
}

func compare(got, want map[string]int64) error {
	for name, amount := range want {
		if actual, found := got[name]; !found {
			return fmt.Errorf("%q is missing", name)
		} else if actual != amount {
			return fmt.Errorf("%q is %d, want %d", name, actual, amount)
		}
	}
	return nil
}
