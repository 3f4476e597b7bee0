package control

import (
	"context"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/activity"
	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
)

// Activity is the recent traffic of one region or of all regions.
type Activity struct {
	Transactions []activity.Point `json:"transactions"`
	// Participants holds the branch calls, by registered name or else by host.
	Participants map[string][]activity.Point `json:"participants"`
	// Missing lists the regions in which a coordinator did not answer.
	Missing []string `json:"missing,omitempty"`
}

// Activity adds up the traffic of a region's coordinators, or of every region's if region is empty.
// Without a regions file it covers only the local coordinator.
func (s Monitor) Activity(ctx context.Context, region string) (*Activity, error) {
	out := &Activity{}
	var buckets []activity.Bucket
	if s.File == nil {
		if err := s.Local.Do(ctx, http.MethodGet, activity.Path, nil, nil, &buckets); err != nil {
			return nil, err
		}
		out.Transactions, out.Participants = activity.Series(buckets, time.Now())
		return out, nil
	}
	names := s.File.Names()
	if region != "" {
		names = []string{region}
	}
	if err := s.inFile("region", names...); err != nil {
		return nil, err
	}
	now := time.Now()
	ctx, cancel := context.WithTimeout(ctx, adminclient.Silence)
	defer cancel()
	var mu sync.Mutex
	var all sync.WaitGroup
	for _, name := range names {
		for _, base := range s.File.Regions[name].Admin {
			all.Go(func() {
				var own []activity.Bucket
				err := s.Regions.CallAt(ctx, base, http.MethodGet, activity.Path, &own)
				mu.Lock()
				defer mu.Unlock()
				if buckets = append(buckets, own...); err != nil && !slices.Contains(out.Missing, name) {
					out.Missing = append(out.Missing, name)
				}
			})
		}
	}
	all.Wait()
	slices.Sort(out.Missing)
	out.Transactions, out.Participants = activity.Series(buckets, now)
	return out, nil
}
