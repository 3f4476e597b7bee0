// Package checkout is the benchmarks' client of the payment API. It records every answer and checks the regions' money against them.
package checkout

import (
	"context"
	"crypto/tls"
	"fmt"
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
)

// Merchants is the number of merchants. Each sells one article.
const Merchants = 20

const (
	price   = 100
	deposit = 1_000_000_000
	stock   = 1_000_000_000
)

// Client pays in all regions. It is safe for concurrent use.
type Client struct {
	http    bench.HTTP
	regions []string
	orders  atomic.Int64
	// only is the base URL that Pay uses while the other region is down.
	only atomic.Pointer[string]

	mu sync.Mutex
	// paid has the times of each buyer's 200 answers. sold counts them by merchant.
	paid              [][]time.Time
	sold              [Merchants]int64
	declined, repeats int
}

func buyerID(n int) string { return "buyer" + strconv.Itoa(n) }

// MerchantID names one of the Merchants.
func MerchantID(n int) string { return "merchant" + strconv.Itoa(n) }

// articleID has a hash tag that keeps the article in its merchant's slot.
func articleID(merchant int) string { return "{" + MerchantID(merchant) + "}article" }

// Open opens the accounts through the API and waits until every region has them. regions are the services' base URLs.
func Open(ctx context.Context, regions []string, config *tls.Config, buyers int) (*Client, error) {
	c := &Client{http: bench.NewHTTP(config), regions: regions, paid: make([][]time.Time, buyers)}
	group, opening := errgroup.WithContext(ctx)
	group.SetLimit(64)
	open := func(n int, kind, id string, balance int64) {
		group.Go(func() error {
			ctx, cancel := context.WithTimeout(opening, 2*time.Minute)
			defer cancel()
			response, err := c.repeat(ctx, regions[n%len(regions)]+"/accounts", "", fmt.Sprintf(`{"kind":%q,"id":%q,"balance":%d}`, kind, id, balance))
			if err == nil && response.Status >= http.StatusMultipleChoices {
				err = fmt.Errorf("open %s %s: %s", kind, id, response)
			}
			return err
		})
	}
	for n := range Merchants {
		open(n, "merchant", MerchantID(n), 0)
		open(n, "article", articleID(n), stock)
	}
	for n := range buyers {
		open(n, "buyer", buyerID(n), deposit)
	}
	if err := group.Wait(); err != nil {
		return nil, err
	}
	return c, c.Replicated(ctx)
}
