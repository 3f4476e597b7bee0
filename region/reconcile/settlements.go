package reconcile

import (
	"context"
	"fmt"
	"maps"
	"net/url"
	"slices"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
	"github.com/lockstep-tx/lockstep/region/rowdiff"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file finds a journal that reports an abort although a settlement has committed the transaction.
// A settlement is in no hash chain, so a journal that is rebuilt from other regions' events lacks it.

// settlements compares all settlements of the regions that have answered, whatever the scan's window. There are few.
func (r *Scanner) settlements(ctx context.Context, rep *ScanReport, answered []string) {
	if len(answered) < 2 {
		return
	}
	has, sources := map[string]map[string]bool{}, map[string]string{}
	for _, region := range answered {
		var answer FinishedAnswer
		if err := r.Get(ctx, rep, region, "/v1/drift/finished?from=0&to=0&settled=true", &answer); err != nil {
			rep.skip("settlements of %s: %v", region, err)
		} else if answer.Settled != nil {
			has[region] = map[string]bool{}
		}
		for _, gid := range answer.Settled {
			has[region][gid], sources[gid] = true, region
		}
	}
	for _, gid := range slices.Sorted(maps.Keys(sources)) {
		for _, region := range answered {
			if has[region] == nil || has[region][gid] {
				continue
			}
			if err := r.lacksSettlement(ctx, rep, region, sources[gid], gid); err != nil {
				rep.skip("the settlement of %q: %v", gid, err)
			}
		}
	}
}

func (r *Scanner) lacksSettlement(ctx context.Context, rep *ScanReport, region, source, gid string) error {
	var here, there RowAnswer
	path := "/v1/drift/row?gid=" + url.QueryEscape(gid)
	if err := r.Get(ctx, rep, region, path, &here); err != nil || here.Row == nil || here.Row.Phase != txn.PhaseAborted || here.Settlement != nil {
		return err
	}
	if err := r.Get(ctx, rep, source, path, &there); err != nil || there.Settlement == nil {
		return err
	}
	f := Finding{Class: SettlementMissing, Region: region, Gid: gid, Slot: slot.Of(gid), Facts: "the settlement is missing",
		Text: fmt.Sprintf("%s reports %s as aborted, but by the journal of %s a settlement has committed it", region, gid, source)}
	findings.SetDifferences(&f, rowdiff.Of("outcome", txn.PhaseAborted.String(), txn.PhaseCommitted.String()))
	findings.Propose(&f, "copy the settlement from "+source+", if all its branches are posted", findings.Settlement{Committed: *there.Settlement})
	rep.Findings = append(rep.Findings, f)
	return nil
}

// awaitsSettlement reports whether this scan has found that a region's record of a transaction has the wrong outcome.
func (rep *ScanReport) awaitsSettlement(region, gid string) bool {
	for i := range rep.Findings {
		if f := &rep.Findings[i]; f.Class == SettlementMissing && f.Region == region && f.Gid == gid {
			return true
		}
	}
	return false
}
