package reconcile

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"sync"
	"time"
)

// This file measures how far away each region and participant is, before a window. A scan is not charged for that delay,
// and it does not wait again and again for one that is silent.

const silentAfter = 5 * time.Second

var errSilent = fmt.Errorf("it did not answer within %v", silentAfter)

// measureDistances makes requests to silent regions and hosts fail at once. Call it on a new Reconciler.
func (r *Reconciler) measureDistances(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, silentAfter)
	defer cancel()
	probes := map[string]func() error{}
	for _, region := range r.Regions {
		probes[region] = func() error {
			_, err := r.Ask.Get(ctx, region, "/v1/drift/row?gid=probe")
			return err
		}
		for _, endpoint := range r.inspectable(region) {
			if address, err := url.Parse(endpoint); err == nil {
				probes[address.Host] = func() error {
					_, _, err := r.call(ctx, nil, http.MethodGet, endpoint+"/lockstep/probe", nil, nil)
					return err
				}
			}
		}
	}
	distances, silent := map[string]time.Duration{}, map[string]bool{}
	var mu sync.Mutex
	var all sync.WaitGroup
	for target, probe := range probes {
		all.Go(func() {
			began := time.Now()
			err := probe() // The scan reports any other failure itself.
			mu.Lock()
			defer mu.Unlock()
			distances[target] = time.Since(began)
			silent[target] = err != nil && ctx.Err() != nil
		})
	}
	all.Wait()
	client := *r.client("")
	client.Transport = withoutSilentHosts{client.Transport, silent}
	r.HTTP, r.Ask, r.distances = &client, withoutSilentRegions{r.Ask, silent}, distances
}

// discount counts the network's part of a request as waiting. rep may be nil.
func (r *Reconciler) discount(rep *Report, target string, began time.Time) {
	if rep != nil {
		rep.waited += min(r.distances[target], time.Since(began))
	}
}

type withoutSilentRegions struct {
	next   Asker
	silent map[string]bool
}

// Get implements Asker.
func (a withoutSilentRegions) Get(ctx context.Context, region, path string) ([]byte, error) {
	if a.silent[region] {
		return nil, errSilent
	}
	return a.next.Get(ctx, region, path)
}

// Post implements Asker.
func (a withoutSilentRegions) Post(ctx context.Context, region, path string, body []byte) ([]byte, error) {
	if a.silent[region] {
		return nil, errSilent
	}
	return a.next.Post(ctx, region, path, body)
}

type withoutSilentHosts struct {
	// next is nil for the default transport.
	next   http.RoundTripper
	silent map[string]bool
}

// RoundTrip implements http.RoundTripper.
func (t withoutSilentHosts) RoundTrip(r *http.Request) (*http.Response, error) {
	switch {
	case t.silent[r.URL.Host]:
		return nil, errSilent
	case t.next == nil:
		return http.DefaultTransport.RoundTrip(r)
	}
	return t.next.RoundTrip(r)
}
