package reconcile

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
	"github.com/lockstep-tx/lockstep/region/rowdiff"
)

// This file finds a journal that was set back to a backup (D21): another region has events of a chain that the chain's own region
// does not have. Nothing leaves a region before its own journal has it, so that no lag looks like this. The records that others
// have are restored one by one, as any that is missing (D14), where their chains prove them; that the end was lost, and what
// nobody else had of it, is a person's.

// ownEnds asks each region for the ends of its own chains, as far as another region has more than it has noted as published: the
// note is late, its journal is not.
func (r *Scanner) ownEnds(ctx context.Context, rep *ScanReport, heads map[string]map[chainKey]HeadAnswer) {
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

func (r *Scanner) setBackTo(ctx context.Context, rep *ScanReport, region, origin string, ask messages.ChainEnds) {
	var lost messages.ChainEnds
	err := r.Query(ctx, rep, origin, "/v1/drift/lost", ask, &lost)
	if err != nil {
		rep.skip("ends of %s: %v", origin, err)
		return
	}
	for _, e := range lost {
		f := Finding{Class: SetBack, Region: origin, Slot: e.Slot,
			Text: fmt.Sprintf("%s has events of %s in slot %d up to %d, and the journal of %s does not have that one: nothing leaves a region before its own journal has it, so that journal was set back", region, origin, e.Slot, e.Seq, origin)}
		findings.SetDifferences(&f, rowdiff.Lost(fmt.Sprintf("event %d in the journal", e.Seq)))
		f.Evidence, err = json.Marshal(map[string]any{"region": region, "seq": e.Seq})
		if err != nil {
			rep.skip("ends of %s: %v", origin, err)
			continue
		}
		rep.Findings = append(rep.Findings, f)
	}
}
