package reconcile

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
	"github.com/lockstep-tx/lockstep/region/rowdiff"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file is a watch's follow-up of the replicas whose postings differ from their home's. It finds a lacking posting without its record.
//
// A shortfall becomes a finding in three steps, so that neither traffic, nor lag, nor a half-posted transaction causes one:
// every transaction that was decided when it was first read has finished; the windows have verified those transactions in all
// regions; and a later reading has the same shortfall.

// maxLackingFindings bounds a participant's unresolved findings of this kind, because each window rechecks them.
// The other replicas stay followed, and are reported as those findings are resolved.
const maxLackingFindings = 100

// follow adds some of a participant's replicas to those that each window compares again.
func (w *Scheduler) follow(rep *ScanReport, name string, differing map[replicaOf]*difference) {
	if w.Survivors || len(differing) == 0 || !w.Scanner.IsReplicated(name) {
		return
	}
	if w.followed == nil {
		w.followed = map[string]map[replicaOf]*difference{}
	}
	if w.followed[name] == nil {
		w.followed[name] = map[replicaOf]*difference{}
	}
	for at, d := range differing {
		switch followed := w.followed[name]; {
		case followed[at] != nil:
		case len(followed) == maxFollowedUp:
			rep.tooManyDiffer(name)
		default:
			followed[at] = d
		}
	}
}

// followUp compares the followed replicas again, and reports those that lack postings.
func (w *Scheduler) followUp(ctx context.Context, rep *ScanReport) {
	for _, name := range slices.Sorted(maps.Keys(w.followed)) {
		followed := w.followed[name]
		maps.DeleteFunc(followed, func(at replicaOf, _ *difference) bool { return w.Scanner.Participants(at.region)[name] == "" })
		if len(followed) == 0 {
			delete(w.followed, name)
			continue
		}
		// The findings are listed first, because a repair may end a shortfall and its finding just after the reading.
		if known, err := List(ctx, w.Arbiter); err != nil {
			rep.skip("accounts of %s: %v", name, err)
		} else {
			w.Scanner.fork(w.at.To).reportLacking(ctx, rep, name, followed, known, w.at.VerifiedTo())
		}
		if len(followed) > 0 {
			rep.NotePartial("accounts of %s: the states of some replicas, because their postings differ from their home's; each scan compares them again", name)
		}
	}
	if len(rep.Skipped) == 0 {
		w.Scanner.noteFinished(ctx, w.followed, w.Settle)
	}
}

// reportLacking reads the followed replicas again. known has the stored findings, and verified is the checkpoint's verified time.
func (r *Scanner) reportLacking(ctx context.Context, rep *ScanReport, name string, followed map[replicaOf]*difference, known []Finding, verified int64) {
	known = slices.DeleteFunc(known, func(f Finding) bool { return f.Participant != name || f.Status == Repaired })
	byAccount, room := map[string][]*Finding{}, maxLackingFindings
	for i := range known {
		f := &known[i]
		byAccount[f.Account] = append(byAccount[f.Account], f)
		if f.Class == Unreplicated && f.Gid == "" && f.Stands() {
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
		if room > 0 && caughtUp[f.Region] && !slices.ContainsFunc(slices.Concat(byAccount[at.account], byAccount[""]), func(known *Finding) bool { return mayFollowFrom(f, known) }) {
			rep.Findings = append(rep.Findings, *f)
			room--
		}
	}
}

// noteFinished sets shortfall.finishedMillis. It asks the coordinators only about shortfalls that have outlasted Settle.
func (r *Scanner) noteFinished(ctx context.Context, byParticipant map[string]map[replicaOf]*difference, settle time.Duration) {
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
func (d *difference) finding(name string, at replicaOf, home string) *Finding {
	f := &Finding{Class: Unreplicated, Region: at.region, Participant: name, Account: at.account, Slot: slot.Of(at.account),
		Facts: fmt.Sprint("the sums of its postings differ by ", d.current.sum)}
	has, peerHas, peer := d.postings, d.atLeast, home
	if has > peerHas {
		f.Region, has, peerHas, peer = home, peerHas, has, at.region
	}
	f.Text = fmt.Sprintf("account %s in %s lacks postings that %s has, and replication will not deliver them; its home is %s. `lockstep drift run` may find a repair", at.account, f.Region, peer, home)
	if findings.SetDifferences(f, rowdiff.Of("lockstep_account (postings)", has, peerHas)); has == peerHas {
		findings.SetDifferences(f, rowdiff.Of("postings (checksum)", d.posted, d.atHome[len(d.atHome)-1].posted))
	}
	return f
}

// isAccepted reports whether an operator has accepted the shortfall of f, either as a whole or with one finding for each posting.
func (d *difference) isAccepted(f *Finding, ofAccount []*Finding) bool {
	unexplained := max(d.postings-d.atLeast, d.atLeast-d.postings, 1)
	for _, known := range ofAccount {
		switch {
		case known.Status != Accepted:
		case known.Facts == f.Facts:
			return true
		case known.Branch != "" && (d.postings == d.atLeast || explainsShortfallIn(known, f.Region)):
			unexplained--
		}
	}
	return unexplained <= 0
}

// explainsShortfallIn reports whether f is about a posting that a region lacks, or that only another region has.
func explainsShortfallIn(f *Finding, region string) bool {
	if f.Region == region {
		return slices.Contains([]Class{LostConfirm, EffectMissing, NeverTried}, f.Class)
	}
	return slices.Contains([]Class{ConfirmTwice, BothApplied, PhantomEntry, TxMissing, AppliedTwice, Unreplicated}, f.Class)
}

// mayFollowFrom reports whether an unresolved finding of f's account, or of its whole database, may explain its shortfall.
func mayFollowFrom(f *Finding, known *Finding) bool {
	return known.Stands() && (known.Account != "" || known.Region == f.Region && (known.Class == SetBack || known.Rest != ""))
}

// hasSamePostings reports whether the account of a finding now has the same postings in every region.
func (r *Scanner) hasSamePostings(ctx context.Context, f *Finding) bool {
	sums := map[string]bool{}
	for _, region := range r.Regions {
		source := &accountSource{region: region, endpoint: r.Participants(region)[f.Participant]}
		digests := map[string]*accountDigest{}
		if source.endpoint == "" && region != f.Region {
			continue
		}
		if source.endpoint == "" || r.readDigests(ctx, &ScanReport{}, source, []string{f.Account}, true, digests) != nil {
			return false
		}
		sum, _ := postedOf(digests[f.Account])
		sums[sum] = true
	}
	return len(sums) == 1 && len(r.LeftOut()) == 0
}
