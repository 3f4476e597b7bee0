package reconcile

import (
	"context"
	"net/http"
	"net/url"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/region/protocol"
)

// This file measures how far away each region and participant is, before a window. A scan is not charged for that delay.

// measureDistances also makes requests to silent regions and hosts fail early; see silence. Call it on a new Reconciler.
func (r *Reconciler) measureDistances(ctx context.Context) {
	plain := *r
	s := &silence{probes: map[string]func(context.Context) error{}, fromTheStart: map[string]bool{}}
	for _, region := range r.Regions {
		s.probes[region] = func(ctx context.Context) error {
			_, err := plain.Ask.Get(ctx, region, "/v1/drift/row?gid=probe")
			return err
		}
		for _, endpoint := range r.inspectable(region) {
			if address, err := url.Parse(endpoint); err == nil {
				s.probes[address.Host] = func(ctx context.Context) error {
					_, _, err := plain.call(ctx, nil, http.MethodGet, endpoint+protocol.Probe, nil, nil)
					return err
				}
			}
		}
	}
	distances := map[string]time.Duration{}
	var mu sync.Mutex
	var all sync.WaitGroup
	for target := range s.probes {
		all.Go(func() {
			began := time.Now()
			silent := s.probe(ctx, target)
			mu.Lock()
			defer mu.Unlock()
			distances[target] = time.Since(began)
			s.fromTheStart[target] = silent
		})
	}
	all.Wait()
	r.Ask, r.silence, r.distances = withoutSilentRegions{r.Ask, s}, s, distances
}

// discount counts the network's part of a request as waiting. rep may be nil.
func (r *Reconciler) discount(rep *Report, target string, began time.Time) {
	if rep != nil {
		rep.waited += min(r.distances[target], time.Since(began))
	}
}
