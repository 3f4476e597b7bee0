// Package unreplicated measures until when the other regions have everything that this region has committed.
//
// That time starts the lost window of a failover, and --max-unreplicated-age bounds its distance from the present.
// It is kept in the arbiter, so it survives restarts and the loss of the region.
package unreplicated

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/format"
	"github.com/lockstep-tx/lockstep/region/slot"
)

const table = "replicated"

// progress is the arbiter's row for one etcd cluster of a region. Times are Unix milliseconds on that region's clock.
type progress struct {
	Version int `json:"version"`
	// First and Last are the cluster's slots.
	First int `json:"first"`
	Last  int `json:"last"`
	// Since is when measuring began.
	Since int64 `json:"since"`
	// Until has, by region, a time before which all events of these slots are in that region's journal. It stays true, so it only rises.
	Until map[string]int64 `json:"until"`
}

func decode(row arbiter.Row) (p progress, err error) {
	if err = format.Replication.CheckJSON("the arbiter's row "+table+"/"+row.Key, row.Value); err == nil {
		err = json.Unmarshal(row.Value, &p)
	}
	return p, err
}

// Until returns a time before which region to has all of region from's events in some slots, in Unix milliseconds. 0 means unknown.
func Until(ctx context.Context, a *arbiter.Arbiter, from, to string, slots []int) (int64, error) {
	rows, err := a.List(ctx, table, from+"/")
	if err != nil {
		return 0, err
	}
	var bySlot [slot.Count]int64
	for _, row := range rows {
		p, err := decode(row)
		if err != nil {
			return 0, fmt.Errorf("read how far %s is replicated: %w", from, err)
		}
		for n := max(p.First, 0); n <= min(p.Last, slot.Count-1); n++ {
			bySlot[n] = max(bySlot[n], p.Until[to])
		}
	}
	if len(slots) == 0 {
		return 0, nil
	}
	return bySlot[slices.MinFunc(slots, func(a, b int) int { return int(bySlot[a] - bySlot[b]) })], nil
}

// sample is the last event of every chain, read after a time.
type sample struct {
	at    int64
	heads *[slot.Count]uint64
}

// samplesMax bounds the memory of a long outage.
const samplesMax = 64

// samples are in the order of time.
type samples []sample

// add appends a sample. Dropping a sample is safe, because it only delays progress.
func (s samples) add(next sample) samples {
	if last := len(s) - 1; last >= 0 && *s[last].heads == *next.heads {
		s[last].at = next.at
		return s
	}
	if len(s) == samplesMax {
		for i := range samplesMax / 2 {
			s[i] = s[2*i]
		}
		s = s[:samplesMax/2]
	}
	return append(s, next)
}

// newestWithin returns the position of the newest sample whose events are all acknowledged, or -1. Only owned slots count.
func (s samples) newestWithin(acknowledged map[int]uint64, owned []int) int {
	for i, one := range slices.Backward(s) {
		if !slices.ContainsFunc(owned, func(n int) bool { return one.heads[n] > acknowledged[n] }) {
			return i
		}
	}
	return -1
}

// failedOver reports whether a region has not recovered from a failover, or has had no slot since one.
func failedOver(region int, owners *slot.Map, seals map[int][]slot.Seal) bool {
	if owners.Unrecovered()[region] {
		return true
	}
	if slices.ContainsFunc(owners[:], func(o slot.Owner) bool { return o.Epoch.Region() == region }) {
		return false
	}
	for _, list := range seals {
		for _, seal := range slices.Backward(list) {
			if seal.Epoch.Region() != region {
				continue
			}
			if seal.Forced {
				return true
			}
			break
		}
	}
	return false
}
