package reconcile

import (
	"context"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
)

// noteUnknownHolds keeps a watch from reporting a hold of an unknown transaction again for its barrier rows or its transfer.
// Every window reports all such holds that are open. A scan on demand has those findings in its own report.
func (s *stateScan) noteUnknownHolds(ctx context.Context, region string) error {
	if !s.rep.Whole {
		return nil
	}
	a := s.audits[region]
	suspects := slices.Concat(a.Unassigned, a.Malformed)
	for _, t := range a.Ledger.Damaged {
		if i := strings.LastIndexByte(t.ID, ':'); i > 0 {
			suspects = append(suspects, messages.BranchKey{Gid: t.ID[:i], Branch: t.ID[i+1:]})
		}
	}
	for part := range slices.Chunk(suspects, messages.InspectAtOnce) {
		var gids []string
		for _, k := range part {
			gids = append(gids, k.Gid)
		}
		known, err := s.Known(ctx, s.rep, gids, "")
		if err != nil {
			return err
		}
		unknown := slices.DeleteFunc(part, func(k messages.BranchKey) bool { return known[k.Gid] != "" })
		found, err := s.InspectAt(ctx, s.rep, messages.Place{Region: region, Participant: s.name}, unknown)
		if err != nil {
			return err
		}
		for i, k := range unknown {
			if found[i].State() == protocol.Pending {
				s.reported[[2]string{region, k.Gid + ":" + k.Branch}] = true
			}
		}
	}
	return nil
}
