package reconcile

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
)

// This file tells a participant whose database was set back to a backup (D21) from single effects that are missing: of a time
// nothing is there at all, neither barrier rows nor holds nor entries, of any transaction. What other regions' transactions did
// to copies is had again from the records; what was done for the own accounts nobody can prove to have been possible a second
// time, since others have been answered meanwhile: it is a person's.

// branchSeen is a branch of a committed transaction as it was looked at.
type branchSeen struct {
	at      int64 // of the finish, unix ms
	finding int   // its place among the report's findings; -1: it is all there
	absent  bool  // nothing of it is there
}

const (
	// setBackMin is how many branches in a row must be gone without a trace.
	setBackMin = 8
	// setBackEdge is how far around such a row what is gone belongs to it: transactions do not finish in the order in which
	// their branches were done.
	setBackEdge = 5 * time.Second
)

// seen takes note of a branch for MarkSetBack.
func (rep *ScanReport) seen(participant string, a *asked, in *protocol.Inspected, found bool) {
	if !a.tx.Commit || in.Books == nil {
		return
	}
	b := branchSeen{at: a.tx.At, finding: -1, absent: in.Absent()}
	if found {
		b.finding = len(rep.Findings) - 1
	}
	if rep.branches == nil {
		rep.branches = map[string][]branchSeen{}
	}
	list := rep.branches[participant]
	if n := len(list); n > 0 && !b.absent && !list[n-1].absent {
		return // Branches arrive in the order of their finish, and one that is present is enough to end a run of absent ones.
	}
	rep.branches[participant] = append(list, b)
}

// MarkSetBack names what a region's participants have lost of a time whole.
func (rep *ScanReport) setBack() {
	for _, list := range rep.branches {
		slices.SortStableFunc(list, func(a, b branchSeen) int { return cmp.Compare(a.at, b.at) })
		for _, row := range gone(list) {
			first, last := list[row[0]].at, list[row[1]-1].at
			edge := setBackEdge.Milliseconds()
			for _, b := range list {
				if b.absent && b.finding >= 0 && b.at >= first-edge && b.at <= last+edge {
					rep.Findings[b.finding].MarkSetBack(fmt.Sprintf("any of %d branches that finished from %d to %d", row[1]-row[0], first, last))
				}
			}
		}
	}
	rep.branches = nil
}

// gone gives the rows of at least setBackMin branches, from one place to before another, of which nothing is there.
func gone(list []branchSeen) (out [][2]int) {
	from := 0
	for i := 0; i <= len(list); i++ {
		if i < len(list) && list[i].absent {
			continue
		}
		if i-from >= setBackMin {
			out = append(out, [2]int{from, i})
		}
		from = i + 1
	}
	return out
}

// MarkSetBack makes a missing effect part of a database that was set back. Of the own accounts nothing is repaired without a person.
func (f *Finding) MarkSetBack(others string) {
	own := f.Class == NeverTried
	f.Class = SetBack
	f.Text = fmt.Sprintf("the decision is commit, and %s in %s has no trace of it, nor of %s: its database was set back", f.Participant, f.Region, others)
	f.Facts = setBackFacts // how many are gone, and from when to when, changes as others are repaired
	if own {
		f.Text += "; it was done for the region's own account, whose home must be asked whether it can be done again"
	}
	if f.Unproven {
		f.Text += unprovenText
	}
}

const setBackFacts = "nothing of it is there since its database was set back"

// stillSetBack gives what was found as part of a database that was set back the name under which it is known: when most of it is
// repaired, or lies in an earlier window, the rest looks like single effects that are missing. So does what is not listed, when some seconds of
// it are looked at.
func stillSetBack(found, known []Finding) {
	type key struct{ region, participant, gid, branch string }
	was, unlisted := map[key]*Finding{}, map[messages.Place][]Span{}
	for i := range known {
		switch f := &known[i]; {
		case f.Class != SetBack || f.Status == Repaired:
		case f.Rest != "":
			at := messages.Place{Region: f.Region, Participant: f.Participant}
			unlisted[at] = append(unlisted[at], f.Of)
		case f.Branch != "":
			was[key{f.Region, f.Participant, f.Gid, f.Branch}] = f
		}
	}
	for i := range found {
		f := &found[i]
		if f.Class != NeverTried && f.Class != LostConfirm {
			continue
		}
		if w := was[key{f.Region, f.Participant, f.Gid, f.Branch}]; w != nil {
			f.Class, f.Text, f.Facts = SetBack, strings.TrimSuffix(w.Text, unprovenText), setBackFacts
			if f.Unproven {
				f.Text += unprovenText
			}
		} else if f.Scan.Absent && slices.ContainsFunc(unlisted[messages.Place{Region: f.Region, Participant: f.Participant}], func(s Span) bool { return f.Scan.At >= s.From && f.Scan.At < s.To }) {
			f.MarkSetBack("many that finished about then")
		}
	}
}

// Alike are the other findings that wait for a person and of which the same can be decided: of the same class at the same participant.
// A database that was set back has one for every branch that is lost; a forged record among them would have money made, and is decided alone.
func (f *Finding) Alike(all []Finding, what string) (out []*Finding) {
	if f.Rest == Open {
		return nil // it stands for what has a repair, and so does one that is left out below
	}
	for i := range all {
		o := &all[i]
		if o.ID != f.ID && !o.Unproven && o.Rest != Open && o.Class == f.Class && o.Region == f.Region && o.Participant == f.Participant && slices.Contains(o.Options(), what) {
			out = append(out, o)
		}
	}
	return out
}
