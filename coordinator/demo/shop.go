package demo

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/deploy/local/web"
)

// This file is a client of the replicated payment service.

const (
	articleStock = 1_000_000_000
	retryPause   = 500 * time.Millisecond
)

var shopClient = &http.Client{Timeout: 15 * time.Second, Transport: &http.Transport{MaxIdleConnsPerHost: clientsPerRegion}}

type object = map[string]any

// shopRequest is a POST request that can be repeated.
type shopRequest struct {
	path, key string
	body      object
}

// shopAnswer is a payment, a refund or a problem.
type shopAnswer struct {
	status int
	ID     string `json:"id"`
	Gid    string `json:"gid"`
	Type   string `json:"type"`
	Detail string `json:"detail"`
}

func (a shopAnswer) String() string { return fmt.Sprintf("%d %s %s", a.status, a.Type, a.Detail) }

func (q shopRequest) send(ctx context.Context, to *region) (a shopAnswer, err error) {
	var text []byte
	a.status, text, err = web.Request{Client: shopClient, Method: http.MethodPost, URL: to.shop + q.path, Header: map[string]string{"Idempotency-Key": q.key}, JSON: q.body}.Send(ctx)
	if err == nil && len(text) > 0 {
		err = json.Unmarshal(text, &a)
	}
	return a, err
}

// retry sends the request to the regions in turn until one gives a final answer. It returns that region and the number of retries.
func (q shopRequest) retry(ctx context.Context, regions ...*region) (shopAnswer, *region, int, error) {
	for retries := 0; ; retries++ {
		to := regions[retries%len(regions)]
		a, err := q.send(ctx, to)
		if err == nil && a.status != http.StatusAccepted && a.status < http.StatusInternalServerError {
			return a, to, retries, nil
		}
		if (retries+1)%len(regions) != 0 {
			continue
		}
		select {
		case <-time.After(retryPause):
		case <-ctx.Done():
			return a, to, retries, errors.Join(fmt.Errorf("POST %s %v has no final answer; the last one was %s", q.path, q.body, a), err)
		}
	}
}

// succeed retries the request in one region and requires success.
func (q shopRequest) succeed(ctx context.Context, in *region) (shopAnswer, error) {
	ctx, cancel := context.WithTimeout(ctx, quietLimit)
	defer cancel()
	a, _, _, err := q.retry(ctx, in)
	if err == nil && a.status >= http.StatusMultipleChoices {
		err = fmt.Errorf("POST %s %v in %s: %s", q.path, q.body, in.name, a)
	}
	return a, err
}

// articleOf names a merchant's article. The hash tag keeps it in the merchant's region.
func articleOf(merchant string) string { return "{" + merchant + "}lantern" }

// openShopAccounts opens every account through the first region only.
func (d *demo) openShopAccounts(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	open := func(kind, id string, balance int64) {
		g.Go(func() error {
			_, err := shopRequest{path: "/accounts", body: object{"kind": kind, "id": id, "balance": balance}}.succeed(ctx, d.home())
			return err
		})
	}
	for _, id := range d.load.buyers {
		open("buyer", id, firstDeposit)
	}
	for _, id := range d.load.merchants {
		open("merchant", id, 0)
		open("article", articleOf(id), articleStock)
	}
	return g.Wait()
}
