package reconcile

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file follows up the accounts whose replica has other postings than their home. A scan cannot compare their states.
// Replication normally ends that within a moment. If it does not, the replica lacks postings, however old they are.

const (
	followUpEvery = 250 * time.Millisecond
	// maxFollowedUp bounds the accounts that are read again. Any more are reported as not compared.
	maxFollowedUp = 10_000
	// caughtUpMillis is the replication lag up to which a region counts as current.
	caughtUpMillis = 1000
)

// replicaOf is an account in a region that is not its home.
type replicaOf struct{ region, account string }

// difference is what a scan has seen of an account's postings.
type difference struct {
	// atHome has every sum of postings that the home has had. The replica is complete if it ever has one of them.
	atHome            []string
	posted            string
	changed           bool
	postings, atLeast int64
}

// postedOf returns "" for an account without postings.
func postedOf(d *accountDigest) (sum string, count int64) {
	if d == nil || d.Posted == "0" {
		return "", 0
	}
	return d.Posted, d.Postings
}

// notePostings remembers or updates the replicas of an account that differ from their home, unless a finding explains that.
func (s *accountScan) notePostings(all regionDigests, id string, first bool) {
	home := s.Owners[slot.Of(id)].Region
	if all[home] == nil {
		return
	}
	want, count := postedOf(all[home][id])
	for _, source := range s.sources {
		at := replicaOf{source.region, id}
		have, postings := postedOf(all[source.region][id])
		d := s.differing[at]
		switch {
		case have == want, d != nil && slices.Contains(d.atHome, have):
			delete(s.differing, at)
		case d != nil:
			d.changed = d.changed || have != d.posted || want != d.atHome[0]
			d.atHome = append(d.atHome, want)
		case !first, source.explained[id], s.faulty[source.region][id], s.faulty[home][id]:
		case len(s.differing) == maxFollowedUp:
			s.notFollowed++
		default:
			s.differing[at] = &difference{atHome: []string{want}, posted: have, postings: postings, atLeast: count}
		}
	}
}

// followUp reads the differing accounts again until they are equal, or Reconciler.AwaitReplicas has passed. It reports the others.
func (s *accountScan) followUp(ctx context.Context) {
	for until := time.Now().Add(s.AwaitReplicas); len(s.differing) > 0 && time.Now().Before(until) && ctx.Err() == nil; {
		time.Sleep(followUpEvery)
		var ids []string
		for at := range s.differing {
			ids = append(ids, at.account)
		}
		slices.Sort(ids)
		for page := range slices.Chunk(slices.Compact(ids), accountsPerPage) {
			all := s.read(ctx, page, true, nil)
			for _, id := range page {
				s.notePostings(all, id, false)
			}
		}
	}
	idle, busy := map[string][]string{}, s.notFollowed
	for at, d := range s.differing {
		if d.changed {
			busy++
		} else {
			idle[at.region] = append(idle[at.region], fmt.Sprintf("%s has %d postings, and %d in its home", at.account, d.postings, d.atLeast))
		}
	}
	for _, region := range slices.Sorted(maps.Keys(idle)) {
		accounts := slices.Sorted(slices.Values(idle[region]))
		if !s.caughtUp(ctx, region) {
			s.rep.skip("accounts of %s in %s: %d were not compared, because the region lags", s.name, region, len(accounts))
			continue
		}
		s.rep.skip("accounts of %s in %s: %d have other postings than their home, although the region does not lag (%s); "+
			"unless their transactions are stuck, scan with a longer --since, or run lockstep participant recover %s --region %s --force",
			s.name, region, len(accounts), strings.Join(accounts[:min(3, len(accounts))], "; "), s.name, region)
	}
	if busy > 0 {
		s.rep.partial("accounts of %s: %d replicas were not compared with their home, because postings kept arriving", s.name, busy)
	}
}

// caughtUp reports whether a region has received the other regions' events. A region that does not answer counts as current,
// so that the scan fails.
func (s *accountScan) caughtUp(ctx context.Context, region string) bool {
	type origin struct {
		LagMillis int64 `json:"lag_ms"`
	}
	var status struct{ Origins []origin }
	if err := s.get(ctx, s.rep, region, "/v1/region/status", &status); err != nil {
		return true
	}
	return !slices.ContainsFunc(status.Origins, func(o origin) bool { return o.LagMillis > caughtUpMillis })
}
