package control

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/activity"
	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/region/failover"
)

// Activity is the recent traffic of one region or of all regions.
type Activity struct {
	Transactions []activity.Point `json:"transactions"`
	// Participants holds the branch calls, by registered name or else by host.
	Participants map[string][]activity.Point `json:"participants"`
	// Missing lists the regions in which a coordinator did not answer.
	Missing []string `json:"missing,omitempty"`
	// Regions has each region's part of Transactions.
	Regions map[string][]activity.Point `json:"regions,omitempty"`
	// Moves has the failovers and handovers of the period, unless MovesError says why they could not be read.
	Moves      []SlotMove `json:"moves,omitempty"`
	MovesError string     `json:"moves_error,omitempty"`
}

// SlotMove is a failover or handover. Its times are Unix milliseconds, and one that is running ends now.
type SlotMove struct {
	Kind  failover.Kind `json:"kind"`
	From  string        `json:"from"`
	To    string        `json:"to"`
	Begun int64         `json:"begun"`
	Ended int64         `json:"ended"`
}

func (s Monitor) addMoves(ctx context.Context, out *Activity, now time.Time) {
	runs, err := s.conductor(Actor{}).Runs(ctx)
	if err != nil {
		out.MovesError = err.Error()
	}
	for _, run := range runs {
		if ended := cmp.Or(run.EndedMillis, now.UnixMilli()); ended > now.Add(-activity.Kept*activity.Step).UnixMilli() {
			out.Moves = append(out.Moves, SlotMove{run.Plan.Kind, run.Plan.From, run.Plan.To, run.BegunMillis, ended})
		}
	}
	slices.SortFunc(out.Moves, func(a, b SlotMove) int { return cmp.Compare(a.Begun, b.Begun) })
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
	all.Go(func() { s.addMoves(ctx, out, now) })
	byRegion := map[string][]activity.Bucket{}
	for _, name := range names {
		for _, base := range s.File.Regions[name].Admin {
			all.Go(func() {
				var own []activity.Bucket
				err := s.Regions.CallAt(ctx, base, http.MethodGet, activity.Path, &own)
				mu.Lock()
				defer mu.Unlock()
				if byRegion[name] = append(byRegion[name], own...); err != nil && !slices.Contains(out.Missing, name) {
					out.Missing = append(out.Missing, name)
				}
			})
		}
	}
	all.Wait()
	slices.Sort(out.Missing)
	out.Regions = map[string][]activity.Point{}
	for name, own := range byRegion {
		out.Regions[name], _ = activity.Series(own, now)
		buckets = append(buckets, own...)
	}
	out.Transactions, out.Participants = activity.Series(buckets, now)
	return out, nil
}
