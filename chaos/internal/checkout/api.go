package checkout

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"

	"github.com/lockstep-tx/lockstep/chaos/history"
	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
)

// This file has the requests and answers of the payment API, for the benchmarks and the chaos scenarios.

// ErrRejected marks an answer that is neither an outcome nor retryable, such as advice to use another key.
var ErrRejected = errors.New("not retryable")

// Account is the body of POST /accounts.
type Account struct {
	Kind    string `json:"kind"`
	ID      string `json:"id"`
	Balance int64  `json:"balance"`
}

// AddOpening adds the account's entries of GET /balances before any payment.
func (a Account) AddOpening(balances map[string]int64) {
	balances[a.Kind+" "+a.ID] = a.Balance
	balances["held by "+a.Kind+" "+a.ID] = 0
}

// Order is a balance payment for one article.
type Order struct {
	Merchant, Number, Buyer, Article string
	Amount                           int64
}

// MarshalJSON returns the body of POST /v1/payments.
func (o Order) MarshalJSON() ([]byte, error) {
	return json.Marshal(map[string]any{"merchant": o.Merchant, "order_no": o.Number, "buyer": o.Buyer, "amount": o.Amount,
		"items": []any{map[string]any{"sku": o.Article, "n": 1}}})
}

// Effects returns what paying the order adds to the entries of GET /balances.
func (o Order) Effects() map[string]int64 {
	return map[string]int64{"buyer " + o.Buyer: -o.Amount, "merchant " + o.Merchant: o.Amount, "article " + o.Article: -1}
}

// ErrPending is the answer to a request that has outlasted its Prefer header.
var ErrPending = errors.New("it is still in progress")

// Outcome interprets the answer to a request that moves money. Without an outcome it returns an error.
func Outcome(response bench.Response, err error) (history.Value, error) {
	switch status := response.Status; {
	case err != nil:
		return history.None, err
	case status == http.StatusOK, status == http.StatusNoContent:
		return history.Committed, nil
	case status == http.StatusUnprocessableEntity:
		return history.Aborted, nil
	case status == http.StatusAccepted:
		return history.None, fmt.Errorf("%d: %s: %w", status, response.Body, ErrPending)
	case status/100 == 4:
		return history.None, fmt.Errorf("%w: %d: %s", ErrRejected, status, response.Body)
	}
	return history.None, fmt.Errorf("%d: %s", response.Status, response.Body)
}

// Audit fails unless a region's own check of its orders finds them settled and without faults.
func Audit(ctx context.Context, client bench.HTTP, base string) error {
	var state struct {
		Settled bool
		Faults  []string
	}
	if err := client.FetchJSON(ctx, base+"/state?limit=50000", &state); err != nil || state.Settled && len(state.Faults) == 0 {
		return err
	}
	return fmt.Errorf("GET %s/state: settled is %t, with %d faults: %q", base, state.Settled, len(state.Faults), state.Faults[:min(len(state.Faults), 5)])
}

// Books is the answer to GET /gateway/state.
type Books struct {
	Payments, Messages map[string]int64
	Balances           map[string]map[string]int64
	Unbooked           int
	Faults             []string
}

// ReadBooks returns the state of a region's books.
func ReadBooks(ctx context.Context, client bench.HTTP, base string) (b Books, _ error) {
	err := client.FetchJSON(ctx, base+"/gateway/state", &b)
	return b, err
}

// Complete reports whether nothing is left to book or deliver.
func (b Books) Complete() bool {
	return b.Unbooked == 0 && b.Messages["pending"] == 0 && len(b.Faults) == 0
}

// Spent returns the booked balance payments in CNY, less refunds and top-ups. It leaves out deposits, which older releases do not post.
func (b Books) Spent() int64 {
	return -(b.Balances["buyers"]["CNY"] + b.Balances["bank"]["CNY"] + b.Balances["opening"]["CNY"])
}
