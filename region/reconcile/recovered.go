package reconcile

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
)

// This file closes the findings that a region's outage causes. Each needs positive evidence: silence closes nothing.

// postingHasItsRecord reports whether a posting without a transaction (D14) is now explained.
// Every region must have the same record in its chain, and the participant must match that record's branch.
func (r *Scanner) postingHasItsRecord(ctx context.Context, f *Finding) bool {
	return len(r.LeftOut()) == 0 && r.recordsAgree(ctx, f) && r.branchIsRight(ctx, f)
}

// journalIsRefilled reports whether a journal that lacked its own events (D21) now ends at the slot's forced seal.
//
// A restored journal normally needs review, because it may have lost later events that no other region has.
// After a failover, the seal is the end of the chain, and the recovery has settled or given up everything beyond it.
func (r *Scanner) journalIsRefilled(ctx context.Context, f *Finding) bool {
	var lacked messages.ChainEnd
	owner := r.Owners[f.Slot]
	seal := owner.Seal
	if json.Unmarshal(f.Evidence, &lacked) != nil || lacked.Seq == 0 || owner.Lost != 0 || owner.Region == f.Region {
		return false
	}
	if seal == nil || !seal.Forced || r.RegionName(seal.Epoch.Region()) != f.Region || seal.Seq < lacked.Seq {
		return false
	}
	var heads []byte
	if r.Get(ctx, &ScanReport{}, f.Region, "/v1/drift/heads", &heads) != nil {
		return false
	}
	if !slices.ContainsFunc(messages.DecodeHeads(heads), func(h HeadAnswer) bool {
		return h.Origin == seal.Epoch.Region() && h.Slot == f.Slot && h.Seq == seal.Seq && strings.HasPrefix(seal.Chain, fmt.Sprintf("%016x", h.Chain))
	}) {
		return false
	}
	var missing messages.ChainEnds
	return r.Query(ctx, nil, f.Region, "/v1/drift/lost", messages.ChainEnds{{Slot: f.Slot, Seq: lacked.Seq}, {Slot: f.Slot, Seq: seal.Seq}}, &missing) == nil && len(missing) == 0
}
