package reconcile

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file follows up the accounts whose replica has other postings than their home. A scan cannot compare their states.
// Replication normally ends that within a moment. If it does not, the replica lacks postings, however old they are.
// A scan on demand waits for a few seconds. A watch reads them again with each window.

const (
	followUpEvery = 250 * time.Millisecond
	// maxFollowedUp bounds the accounts that are read again. Any more are reported as not compared.
	maxFollowedUp = 10_000
	// caughtUpMillis is the replication lag up to which a region counts as current.
	caughtUpMillis = 1000
	// readingsKept bounds what is remembered of a busy account.
	readingsKept = 32
)

// replicaOf is an account in a region that is not its home.
type replicaOf struct{ region, account string }

// difference is what a scan has seen of an account's postings.
type difference struct {
	// atHome has the home's latest readings. The replica is complete if it ever has one of them.
	atHome            []version
	posted            string
	changed           bool
	postings, atLeast int64
	// shortfalls has the latest distinct ones, and current is that of the last reading.
	shortfalls []*shortfall
	current    *shortfall
}

// version is an account's sum of postings, and the digest of its state.
type version struct{ posted, settled string }

// shortfall is the home's sum of postings less the replica's. The sums add up fingerprints, so it identifies the postings that only
// one of them has, whatever else both have posted.
type shortfall struct {
	sum int64
	// seenMillis is when it was first read. finishedMillis, unless 0, is a time by which those postings' transactions had finished.
	seenMillis, finishedMillis int64
}

// note adds a reading.
func (d *difference) note(replica, home *accountDigest) error {
	var want string
	d.posted, d.postings = postedOf(replica)
	want, d.atLeast = postedOf(home)
	d.atHome = appendRecent(d.atHome, version{want, settledOf(home)})
	inReplica, replicaErr := strconv.ParseInt(cmp.Or(d.posted, "0"), 10, 64)
	inHome, homeErr := strconv.ParseInt(cmp.Or(want, "0"), 10, 64)
	if i := slices.IndexFunc(d.shortfalls, func(s *shortfall) bool { return s.sum == inHome-inReplica }); i >= 0 {
		d.current = d.shortfalls[i]
	} else {
		d.current = &shortfall{sum: inHome - inReplica, seenMillis: time.Now().UnixMilli()}
		d.shortfalls = appendRecent(d.shortfalls, d.current)
	}
	return errors.Join(replicaErr, homeErr)
}

func appendRecent[T any](list []T, latest T) []T {
	return append(list[max(0, len(list)+1-readingsKept):], latest)
}

func settledOf(d *accountDigest) string {
	if d == nil {
		return ""
	}
	return d.Settled
}

// postedOf returns "" for an account without postings.
func postedOf(d *accountDigest) (sum string, count int64) {
	if d == nil || d.Posted == "0" {
		return "", 0
	}
	return d.Posted, d.Postings
}

// notePostings remembers or updates the replicas of an account that differ from their home, unless a finding explains that.
func (s *accountScan) notePostings(all regionDigests, id string) {
	home := s.Owners[slot.Of(id)].Region
	if all[home] == nil {
		return
	}
	want, _ := postedOf(all[home][id])
	for _, source := range s.sources {
		at := replicaOf{source.region, id}
		replica := all[source.region][id]
		have, _ := postedOf(replica)
		d := s.differing[at]
		switch {
		case have == want, d != nil && slices.Contains(d.atHome, version{have, settledOf(replica)}),
			source.explained[id], s.faulty[source.region][id], s.faulty[home][id]:
			delete(s.differing, at)
			continue
		case d != nil:
			d.changed = d.changed || have != d.posted || want != d.atHome[0].posted
		case s.rereading:
			continue
		case len(s.differing) == maxFollowedUp:
			s.rep.tooManyDiffer(s.name)
			continue
		default:
			d = &difference{}
			s.differing[at] = d
		}
		if err := d.note(replica, all[home][id]); err != nil {
			s.rep.skip("postings of account %s of %s: %v", id, s.name, err)
		}
	}
}

func (rep *ScanReport) tooManyDiffer(name string) {
	rep.NotePartial("accounts of %s: more than %d replicas have other postings than their home, and the rest were not compared with it", name, maxFollowedUp)
}

// reread compares the differing accounts again, including their states if they now have the same postings.
func (s *accountScan) reread(ctx context.Context) {
	var ids []string
	for at := range s.differing {
		ids = append(ids, at.account)
	}
	slices.Sort(ids)
	s.rereading = true
	for page := range slices.Chunk(slices.Compact(ids), messages.AccountsPerPage) {
		s.comparePage(ctx, page, nil, true)
	}
}

// followUp reads the differing accounts again until they are equal, or Scanner.AwaitReplicas has passed. It reports the others.
func (s *accountScan) followUp(ctx context.Context) {
	if s.AwaitReplicas == 0 {
		return
	}
	for until := time.Now().Add(s.AwaitReplicas); len(s.differing) > 0 && time.Now().Before(until) && ctx.Err() == nil; {
		time.Sleep(followUpEvery)
		s.reread(ctx)
	}
	idle, busy := map[string][]string{}, 0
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
		s.rep.NotePartial("accounts of %s: %d replicas were not compared with their home, because postings kept arriving", s.name, busy)
	}
}

// caughtUp reports whether a region has received the other regions' events. A region that does not answer counts as current,
// so that the scan fails.
func (s *accountScan) caughtUp(ctx context.Context, region string) bool {
	type origin struct {
		LagMillis int64 `json:"lag_ms"`
	}
	var status struct{ Origins []origin }
	if err := s.Get(ctx, s.rep, region, "/v1/region/status", &status); err != nil {
		return true
	}
	return !slices.ContainsFunc(status.Origins, func(o origin) bool { return o.LagMillis > caughtUpMillis })
}
