package takeover

import (
	"context"
	"errors"
	"fmt"
	"maps"

	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/survival"
)

// readEndedChains notes how far the regions' chains go in the slots that they no longer own.
//
// A transaction there can have debited any account, and a handover compares only the accounts of its own slots.
// If its region has failed since, no coordinator reports it, and no slot of this failover has it.
func (s *Service) readEndedChains(ctx context.Context, q *inquiry) error {
	owners, deployment := s.Place.Owners(), s.Place.Deployment()
	if q.endedUnder != nil && survival.EpochSum(q.endedUnder) == survival.EpochSum(owners) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, sealsTimeout)
	defer cancel()
	all, err := s.Arbiter.AllSeals(ctx)
	if err != nil {
		return fmt.Errorf("find the chains that have ended: %w", err)
	}
	q.ended = map[chain]*slot.Seal{}
	for n, seals := range all {
		for origin, seal := range owners[n].EndedChains(seals) {
			if !deployment.WasRemoved(deployment.Name(origin)) {
				q.ended[chain{origin, n}] = &seal
			}
		}
	}
	q.endedUnder = owners
	return nil
}

// withinSeals returns reported ends without the events that a failover has sealed off.
//
// A region that was failed over may publish more events before it notices. No other region applies those, so waiting for them
// would never end. Their commits are not lost by this, because the region that took the slot has recovered them in its own chain,
// or lists them as divergences. The slot's owner shows only the latest seal, which after a second failover is another region's.
func (q *inquiry) withinSeals(reported map[chain]uint64) map[chain]uint64 {
	ends := maps.Clone(reported)
	for at, end := range reported {
		if seal := q.ended[at]; seal != nil && seal.Forced {
			ends[at] = min(end, seal.Seq)
		}
	}
	return ends
}

// oweEndedChains notes their unapplied effects. Only a failover that must lose nothing waits for events that the journal lacks.
// In a manual one, such as after a restore from a backup, no region may have them.
func (s *Service) oweEndedChains(ctx context.Context, owners *slot.Map, q *inquiry) error {
	if survival.EpochSum(owners) != survival.EpochSum(q.endedUnder) {
		return errors.New("slots have moved since their seals were read")
	}
	ends := map[chain]uint64{}
	for at, seal := range q.ended {
		ends[at] = seal.Seq
	}
	s.posts.mu.Lock()
	defer s.posts.mu.Unlock()
	err := s.oweBacklog(ctx, owners, ends, "an earlier owner's seal is")
	if _, lacksEvents := errors.AsType[notReceived](err); !lacksEvents {
		return err
	}
	for n := range q.slots {
		if owners[n].Lost != 0 && owners[n].Risk.Complete {
			return err
		}
	}
	return nil
}
