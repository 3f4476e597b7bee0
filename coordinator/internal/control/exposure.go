package control

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/place"
	"github.com/lockstep-tx/lockstep/region/registry"
)

// Exposure is what a failover may lose or leave in doubt.
type Exposure struct {
	// Views holds each surviving region's knowledge of the failed one.
	Views map[string]RegionExposure `json:"views"`
	// Tries holds, by gid, the unfinished branches at surviving participants.
	Tries map[txn.Gid][]OpenBranch `json:"tries"`
	// Unasked lists the participants that did not answer. Unfenced lists those that cannot report open transactions.
	Unasked  []string `json:"unasked,omitempty"`
	Unfenced []string `json:"unfenced,omitempty"`
	// Placements says what the failover means for each participant.
	Placements []string `json:"placements,omitempty"`
	// Decisions counts the decisions with global durability, which the arbiter keeps.
	Decisions int `json:"decisions"`
	Slots     int `json:"slots"`
}

// OpenBranch is a recovery.Try with the API's field names.
type OpenBranch struct {
	Participant string       `json:"participant"`
	Gid         txn.Gid      `json:"gid"`
	Branch      txn.BranchID `json:"branch"`
	Mode        txn.Mode     `json:"-"`
	Global      bool         `json:"global"`
	State       string       `json:"state"`
	Account     string       `json:"account"`
	Amount      int64        `json:"amount"`
	Currency    string       `json:"currency"`
	Debit       bool         `json:"debit"`
	ByClient    bool         `json:"-"`
}

// RegionExposure is the failed region's last heartbeat, as one survivor received it.
type RegionExposure struct {
	Error       string `json:"error,omitempty"`
	HeardMillis int64  `json:"heard_ms"`
	Open        int    `json:"open"`
	Unpublished int    `json:"unpublished"`
	Unapplied   uint64 `json:"unapplied"`
}

func exposurePath(region string) string {
	return "/v1/region/exposure?" + url.Values{"origin": {region}}.Encode()
}

// askSurvivors waits for the target as long as for a scan, and only briefly for the other regions.
func (s Failovers) askSurvivors(ctx context.Context, req *FailoverRequest) map[string]RegionExposure {
	scan, out := millis(req.ScanMillis), map[string]RegionExposure{}
	for region, response := range s.Regions.WithLimits(scan, adminclient.MaxBytes).All(ctx, req.From, exposurePath(req.From), nil, func(region string) time.Duration {
		if region == req.To {
			return scan
		}
		return adminclient.Silence
	}) {
		var view RegionExposure
		if err := response.Decode(&view); err != nil {
			view = RegionExposure{Error: err.Error(), HeardMillis: -1}
		}
		out[region] = view
	}
	return out
}

func (s Failovers) exposure(ctx context.Context, req *FailoverRequest, state *failoverState, slots []int) (*Exposure, error) {
	x := &Exposure{Views: state.survivors, Tries: map[txn.Gid][]OpenBranch{}, Slots: len(slots)}
	if len(slots) == 0 {
		return x, nil
	}
	countCtx, cancel := s.within(ctx)
	defer cancel()
	decisions, err := s.Arbiter.CountDecisions(countCtx, slots)
	if err != nil {
		return nil, err
	}
	for _, n := range slots {
		x.Decisions += decisions[n]
	}
	all, err := s.Participants(ctx)
	if err != nil {
		return nil, err
	}
	for _, p := range all {
		x.Placements = append(x.Placements, failoverEffect(&p, &state.dep, state.owners, slots, req.To))
	}
	s.addTries(ctx, x, req.From, registry.Databases(all), slots, func(region string) time.Duration {
		if region != req.To && x.Views[region].Error != "" { // A participant in a silent region may still run.
			return min(millis(req.ScanMillis), time.Second)
		}
		return millis(req.ScanMillis)
	})
	return x, nil
}

// addTries asks the participants outside the failed region. limit returns the timeout for a region's participants.
func (s participantCalls) addTries(ctx context.Context, x *Exposure, failed string, participants []registry.Participant, slots []int, limit func(region string) time.Duration) {
	var mu sync.Mutex
	var all sync.WaitGroup
	for _, part := range participants {
		if part.Can == nil || !part.Can.Tries {
			x.Unfenced = append(x.Unfenced, part.Name)
			continue
		}
		for region, endpoint := range part.Endpoints {
			if region == failed {
				continue
			}
			all.Go(func() {
				ctx, cancel := context.WithTimeout(ctx, limit(region))
				defer cancel()
				list, err := place.Tries(ctx, s.participants(0), endpoint, slots)
				mu.Lock()
				defer mu.Unlock()
				if err != nil {
					x.Unasked = append(x.Unasked, part.Name+" in "+region)
				}
				for _, try := range list {
					try.Participant = part.Name
					x.Tries[try.Gid] = append(x.Tries[try.Gid], OpenBranch(try))
				}
			})
		}
	}
	all.Wait()
	slices.Sort(x.Unasked)
}

// digest covers everything that may change the operator's decision. It leaves out ages and the order of responses.
func (x *Exposure) digest() string {
	var data []byte
	for _, region := range slices.Sorted(maps.Keys(x.Views)) {
		v := x.Views[region]
		data = fmt.Appendln(data, region, v.Error != "", v.Open, v.Unpublished, v.Unapplied)
	}
	for _, gid := range slices.Sorted(maps.Keys(x.Tries)) {
		var each []string
		for _, t := range x.Tries[gid] {
			each = append(each, fmt.Sprintf("%+q", []any{t.Participant, string(t.Branch), t.Mode, t.Global, t.State, t.Account, t.Amount, t.Currency, t.Debit}))
		}
		slices.Sort(each)
		data = fmt.Appendf(data, "%q %q\n", gid, each)
	}
	sum := sha256.Sum256(fmt.Appendln(data, x.Unasked, x.Unfenced, x.Decisions, x.Slots, x.Placements))
	return hex.EncodeToString(sum[:])[:16]
}
