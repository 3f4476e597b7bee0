package accountread

import (
	"context"
	"fmt"

	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file keeps a search of every region complete while accounts arrive from a region that is no longer asked.
//
// Such a search also reads replicas, and its caller takes an empty result for "does not exist". Under --survive region no
// FailedRegion warns that caller. A replica has every commit only once its database has adopted the slot.

// homeEpochs has the epoch of each slot whose home is a database, and 0 for the others.
type homeEpochs [slot.Count]slot.Epoch

// requireAdopted must precede the read.
func (s *Server) requireAdopted(ctx context.Context, participant *registry.Participant, region string, owners *slot.Map) error {
	databases := participant.Databases()
	for n, from := range arrivals(owners, region) {
		endpoint := databases[slot.ShardOf(n, len(databases))].Endpoints[region]
		if known, ok := s.adopted.Load(endpoint); ok && known.(*homeEpochs)[n] > from {
			continue
		}
		homes, err := s.readHomes(ctx, endpoint)
		if err != nil {
			return fmt.Errorf("check which accounts have arrived: %w", err)
		}
		s.adopted.Store(endpoint, homes)
		if homes[n] <= from {
			return fmt.Errorf("the accounts of slot %d are %w", n, errArriving)
		}
	}
	return nil
}

// arrivals returns the previous epochs of a region's strict slots whose previous regions own no slots.
// It leaves out the slots that are leaving again, whose accounts may be released already.
func arrivals(owners *slot.Map, region string) map[int]slot.Epoch {
	var isAsked [slot.RegionsMax + 1]bool
	for n := range owners {
		isAsked[owners[n].Epoch.Region()] = true
	}
	found := map[int]slot.Epoch{}
	for n := range owners {
		o := &owners[n]
		from := o.Lost
		if o.Seal != nil {
			from = max(from, o.Seal.Epoch)
		}
		if o.Strict && o.Region == region && o.To == "" && from != 0 && !isAsked[from.Region()] {
			found[n] = from
		}
	}
	return found
}

func (s *Server) readHomes(ctx context.Context, endpoint string) (*homeEpochs, error) {
	ctx, cancel := context.WithTimeout(ctx, regionTimeout)
	defer cancel()
	var fences []struct {
		Slot  uint
		Epoch slot.Epoch
		Here  bool
	}
	if err := (protocol.Client{HTTP: s.HTTP, Endpoint: endpoint}).Get(ctx, protocol.State, &fences); err != nil {
		return nil, err
	}
	homes := &homeEpochs{}
	for _, fence := range fences {
		if fence.Here && fence.Slot < slot.Count {
			homes[fence.Slot] = fence.Epoch
		}
	}
	return homes, nil
}
