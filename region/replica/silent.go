package replica

import (
	"context"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/clock"
	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file replaces a silent region's reports of its heads with its seals. The pullers then fetch its missing events from the other regions.
// Without those events, the next owner's would wait until the silent region returns, and so would the promotion of its accounts.

const sealsTimeout = 10 * time.Second

func (s *Service) followSeals(ctx context.Context, o *origin) {
	var known *slot.Map
	for ; ctx.Err() == nil; delay.Wait(ctx, clock.UntilTick(time.Second)) {
		owners := s.cfg.Owners()
		if isSilent := o.patience() == 0 && time.Since(o.started) > quiet; !isSilent || owners == nil || owners == known {
			continue
		}
		if s.again(ctx, "read a silent region's seals", func(ctx context.Context) error { return s.learnSeals(ctx, o, owners) }) {
			known = owners
		}
	}
}

func (s *Service) learnSeals(ctx context.Context, o *origin, owners *slot.Map) error {
	ctx, cancel := context.WithTimeout(ctx, sealsTimeout)
	defer cancel()
	all, err := s.cfg.AllSeals(ctx)
	if err != nil {
		return err
	}
	for n, seals := range all {
		if seal, hasEnded := owners[n].EndedChains(seals)[o.peer.Index]; hasEnded {
			o.saw(n, seal.Seq, uint64(seal.Epoch))
		}
	}
	return nil
}
