package compare

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
	"github.com/lockstep-tx/lockstep/region/rowdiff"
)

// This section tells a participant whose database was set back to a backup (D21) from single effects that are missing: of a time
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
	// SetBackMin is how many branches in a row must be gone without a trace.
	SetBackMin = 8
	// setBackEdge is how far around such a row what is gone belongs to it: transactions do not finish in the order in which
	// their branches were done.
	setBackEdge = 5 * time.Second
)

// seen takes note of a branch for MarkSetBack.
func (rep *Report) seen(participant string, a *asked, in *protocol.Inspected, found bool) {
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
func (rep *Report) setBack() {
	for _, list := range rep.branches {
		slices.SortStableFunc(list, func(a, b branchSeen) int { return cmp.Compare(a.at, b.at) })
		for _, row := range gone(list) {
			first, last := list[row[0]].at, list[row[1]-1].at
			edge := setBackEdge.Milliseconds()
			for _, b := range list {
				if b.absent && b.finding >= 0 && b.at >= first-edge && b.at <= last+edge {
					findings.MarkSetBack(&rep.Findings[b.finding], fmt.Sprintf("any of %d branches that finished from %d to %d", row[1]-row[0], first, last))
				}
			}
		}
	}
	rep.branches = nil
}

// gone gives the rows of at least SetBackMin branches, from one place to before another, of which nothing is there.
func gone(list []branchSeen) (out [][2]int) {
	from := 0
	for i := 0; i <= len(list); i++ {
		if i < len(list) && list[i].absent {
			continue
		}
		if i-from >= SetBackMin {
			out = append(out, [2]int{from, i})
		}
		from = i + 1
	}
	return out
}

// This section finds a journal that was set back to a backup (D21): another region has events of a chain that the chain's own region
// does not have. Nothing leaves a region before its own journal has it, so that no lag looks like this. The records that others
// have are restored one by one, as any that is missing (D14), where their chains prove them; that the end was lost, and what
// nobody else had of it, is a person's.

// ownEnds asks each region for the ends of its own chains, as far as another region has more than it has noted as published: the
// note is late, its journal is not.
func (r *Scanner) ownEnds(ctx context.Context, rep *Report, heads map[string]map[chainKey]messages.HeadAnswer) {
	for _, region := range r.Regions {
		for _, origin := range r.Regions {
			var ask messages.ChainEnds
			for key, here := range heads[region] {
				if region != origin && r.RegionName(key.origin) == origin && heads[origin] != nil && here.Seq > heads[origin][key].Seq {
					ask = append(ask, messages.ChainEnd{Slot: key.slot, Seq: here.Seq})
				}
			}
			if len(ask) == 0 {
				continue
			}
			slices.SortFunc(ask, func(a, b messages.ChainEnd) int { return cmp.Compare(a.Slot, b.Slot) })
			r.setBackTo(ctx, rep, region, origin, ask)
		}
	}
}

func (r *Scanner) setBackTo(ctx context.Context, rep *Report, region, origin string, ask messages.ChainEnds) {
	var lost messages.ChainEnds
	err := r.Query(ctx, rep, origin, "/v1/drift/lost", ask, &lost)
	if err != nil {
		rep.Skip("ends of %s: %v", origin, err)
		return
	}
	for _, e := range lost {
		f := findings.Finding{Class: findings.SetBack, Region: origin, Slot: e.Slot,
			Text: fmt.Sprintf("%s has events of %s in slot %d up to %d, and the journal of %s does not have that one: nothing leaves a region before its own journal has it, so that journal was set back", region, origin, e.Slot, e.Seq, origin)}
		findings.SetDifferences(&f, rowdiff.Lost(fmt.Sprintf("event %d in the journal", e.Seq)))
		f.Evidence, err = json.Marshal(map[string]any{"region": region, "seq": e.Seq})
		if err != nil {
			rep.Skip("ends of %s: %v", origin, err)
			continue
		}
		rep.Findings = append(rep.Findings, f)
	}
}
