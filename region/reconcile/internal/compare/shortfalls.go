package compare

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

	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
	"github.com/lockstep-tx/lockstep/region/rowdiff"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This section follows up the accounts whose replica has other postings than their home. A scan cannot compare their states.
// Replication normally ends that within a moment. If it does not, the replica lacks postings, however old they are.
// A scan on demand waits for a few seconds. A watch reads them again with each window.

const (
	followUpEvery = 250 * time.Millisecond
	// MaxFollowedUp bounds the accounts that are read again. Any more are reported as not compared.
	MaxFollowedUp = 10_000
	// caughtUpMillis is the replication lag up to which a region counts as current.
	caughtUpMillis = 1000
	// readingsKept bounds what is remembered of a busy account.
	readingsKept = 32
)

// ReplicaOf is an account in a region that is not its home.
type ReplicaOf struct{ Region, account string }

// Difference is what a scan has seen of an account's postings.
type Difference struct {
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
func (d *Difference) note(replica, home *accountDigest) error {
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

func (d *Difference) counts() string {
	if d.postings == d.atLeast {
		return fmt.Sprintf("has %d postings in both, but not the same", d.postings)
	}
	return fmt.Sprintf("has %d postings, and %d in its home", d.postings, d.atLeast)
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
		at := ReplicaOf{source.region, id}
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
		case len(s.differing) == MaxFollowedUp:
			s.rep.TooManyDiffer(s.name)
			continue
		default:
			d = &Difference{}
			s.differing[at] = d
		}
		if err := d.note(replica, all[home][id]); err != nil {
			s.rep.Skip("postings of account %s of %s: %v", id, s.name, err)
		}
	}
}

func (rep *Report) TooManyDiffer(name string) {
	rep.NotePartial("accounts of %s: more than %d replicas have other postings than their home, and the rest were not compared with it", name, MaxFollowedUp)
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
			idle[at.Region] = append(idle[at.Region], at.account+" "+d.counts())
		}
	}
	for _, region := range slices.Sorted(maps.Keys(idle)) {
		accounts := slices.Sorted(slices.Values(idle[region]))
		if !s.caughtUp(ctx, region) {
			s.rep.Skip("accounts of %s in %s: %d were not compared, because the region lags", s.name, region, len(accounts))
			continue
		}
		s.rep.Skip("accounts of %s in %s: %d have other postings than their home, although the region does not lag (%s); "+
			"unless their transactions are stuck, scan with a longer --since to find them. Either region may be the wrong one, so overwrite neither yet",
			s.name, region, len(accounts), strings.Join(accounts[:min(3, len(accounts))], "; "))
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

// This section is a watch's follow-up of the replicas whose postings differ from their home's. It finds a lacking posting without its record.
//
// A shortfall becomes a finding in three steps, so that neither traffic, nor lag, nor a half-posted transaction causes one:
// every transaction that was decided when it was first read has finished; the windows have verified those transactions in all
// regions; and a later reading has the same shortfall.

// maxLackingFindings bounds a participant's unresolved findings of this kind, because each window rechecks them.
// The other replicas stay followed, and are reported as those findings are resolved.
const maxLackingFindings = 100

// ReportLacking reads the followed replicas again. known has the stored findings, and verified is the checkpoint's verified time.
func (r *Scanner) ReportLacking(ctx context.Context, rep *Report, name string, followed map[ReplicaOf]*Difference, known []findings.Finding, verified int64) {
	known = slices.DeleteFunc(known, func(f findings.Finding) bool { return f.Participant != name || f.Status == findings.Repaired })
	byAccount, room := map[string][]*findings.Finding{}, maxLackingFindings
	for i := range known {
		f := &known[i]
		byAccount[f.Account] = append(byAccount[f.Account], f)
		if f.Class == findings.Unreplicated && f.Gid == "" && f.Stands() {
			room--
		}
	}
	s := r.pagedScan(ctx, rep, name)
	s.differing = followed
	if s.reread(ctx); s.incomplete {
		return // The scan has reported any failure.
	}
	caughtUp := map[string]bool{}
	for at, d := range s.differing {
		owner := r.Owners[slot.Of(at.account)]
		if d.current.finishedMillis == 0 || d.current.finishedMillis >= verified || owner.MayLackCommits() || !slices.Contains(r.Regions, owner.Region) {
			continue
		}
		f := d.finding(name, at, owner.Region)
		if d.isAccepted(f, byAccount[at.account]) { // It stays followed, and so is listed as not verified.
			continue
		}
		if _, asked := caughtUp[f.Region]; !asked { // A new region may still be applying older transactions.
			caughtUp[f.Region] = s.caughtUp(ctx, f.Region)
		}
		if room > 0 && caughtUp[f.Region] && !slices.ContainsFunc(slices.Concat(byAccount[at.account], byAccount[""]), func(known *findings.Finding) bool { return mayFollowFrom(f, known) }) {
			rep.Findings = append(rep.Findings, *f)
			room--
		}
	}
}

// NoteFinished sets shortfall.finishedMillis. It asks the coordinators only about shortfalls that have outlasted Settle.
func (r *Scanner) NoteFinished(ctx context.Context, byParticipant map[string]map[ReplicaOf]*Difference, settle time.Duration) {
	var waiting []*shortfall
	for _, followed := range byParticipant {
		for _, d := range followed {
			if d.current.finishedMillis == 0 && d.current.seenMillis < time.Now().Add(-settle).UnixMilli() {
				waiting = append(waiting, d.current)
			}
		}
	}
	if len(waiting) == 0 {
		return
	}
	settledTo := time.Now().UnixMilli()
	if r.SettledTo != nil {
		settledTo = r.SettledTo(ctx)
	}
	for _, s := range waiting {
		if s.seenMillis+settle.Milliseconds() < settledTo { // Settle allows for the coordinators' clocks.
			s.finishedMillis = time.Now().UnixMilli()
		}
	}
}

// finding names the region that has fewer postings, or else the replica.
func (d *Difference) finding(name string, at ReplicaOf, home string) *findings.Finding {
	f := &findings.Finding{Class: findings.Unreplicated, Region: at.Region, Participant: name, Account: at.account, Slot: slot.Of(at.account),
		Facts: fmt.Sprint("the sums of its postings differ by ", d.current.sum)}
	has, peerHas, peer := d.postings, d.atLeast, home
	if has > peerHas {
		f.Region, has, peerHas, peer = home, peerHas, has, at.Region
	}
	f.Text = fmt.Sprintf("account %s in %s lacks postings that %s has, and replication will not deliver them; its home is %s. `lockstep drift run` may find a repair", at.account, f.Region, peer, home)
	if findings.SetDifferences(f, rowdiff.Of("lockstep_account (postings)", has, peerHas)); has == peerHas {
		findings.SetDifferences(f, rowdiff.Of("postings (checksum)", d.posted, d.atHome[len(d.atHome)-1].posted))
	}
	return f
}

// isAccepted reports whether an operator has accepted the shortfall of f, either as a whole or with one finding for each posting.
func (d *Difference) isAccepted(f *findings.Finding, ofAccount []*findings.Finding) bool {
	unexplained := max(d.postings-d.atLeast, d.atLeast-d.postings, 1)
	for _, known := range ofAccount {
		switch {
		case known.Status != findings.Accepted:
		case known.Facts == f.Facts:
			return true
		case known.Branch != "" && (d.postings == d.atLeast || explainsShortfallIn(known, f.Region)):
			unexplained--
		}
	}
	return unexplained <= 0
}

// explainsShortfallIn reports whether f is about a posting that a region lacks, or that only another region has.
func explainsShortfallIn(f *findings.Finding, region string) bool {
	if f.Region == region {
		return slices.Contains([]findings.Class{findings.LostConfirm, findings.EffectMissing, findings.NeverTried}, f.Class)
	}
	return slices.Contains([]findings.Class{findings.ConfirmTwice, findings.BothApplied, findings.PhantomEntry, findings.TxMissing, findings.AppliedTwice, findings.Unreplicated}, f.Class)
}

// mayFollowFrom reports whether an unresolved finding of f's account, or of its whole database, may explain its shortfall.
func mayFollowFrom(f *findings.Finding, known *findings.Finding) bool {
	return known.Stands() && (known.Account != "" || known.Region == f.Region && (known.Class == findings.SetBack || known.Rest != ""))
}

// hasSamePostings reports whether the account of a finding now has the same postings in every region.
func (r *Scanner) hasSamePostings(ctx context.Context, f *findings.Finding) bool {
	sums := map[string]bool{}
	for _, region := range r.Regions {
		source := &accountSource{region: region, endpoint: r.Participants(region)[f.Participant]}
		digests := map[string]*accountDigest{}
		if source.endpoint == "" && region != f.Region {
			continue
		}
		if source.endpoint == "" || r.readDigests(ctx, &Report{}, source, []string{f.Account}, true, digests) != nil {
			return false
		}
		sum, _ := postedOf(digests[f.Account])
		sums[sum] = true
	}
	return len(sums) == 1 && len(r.LeftOut()) == 0
}
