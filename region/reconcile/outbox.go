package reconcile

import (
	"context"
	"fmt"

	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
	"github.com/lockstep-tx/lockstep/region/rowdiff"
)

// CompareOutboxes compares each region's outbox with its topic.
func (r *Scanner) CompareOutboxes(ctx context.Context, rep *ScanReport, from, to int64) {
	for _, region := range r.Regions {
		rep.pace(ctx)
		var a OutboxAnswer
		if err := r.Get(ctx, rep, region, fmt.Sprintf("/v1/drift/outbox?from=%d&to=%d", from, to), &a); err != nil {
			rep.skip("outbox of %s: %v", region, err)
			continue
		}
		rep.Published += a.Checked
		for _, u := range a.Unsent {
			f := Finding{Class: Unpublished, Region: region, Slot: u.Slot,
				Text: fmt.Sprintf("%s has noted its events of slot %d up to %d as published, and its topic lacks %d of them, %d (of transaction %s) to %d: who has not read them yet must ask its journal",
					region, u.Slot, u.Noted, len(u.Seqs), u.Seqs[0], u.Gid, u.Seqs[len(u.Seqs)-1])}
			findings.SetDifferences(&f, rowdiff.Lost(fmt.Sprintf("event %d in the topic", u.Seqs[0])))
			findings.Propose(&f, "publish them again from the journal", u)
			rep.Findings = append(rep.Findings, f)
		}
	}
}
