package place

import (
	"context"
	"errors"
	"net/http"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/region/format"
	"github.com/lockstep-tx/lockstep/region/history"
	"github.com/lockstep-tx/lockstep/region/registry"
)

// This file adopts released slots. A live release has no history, so its replica first catches up; see package history.

func (p *Place) releasePath(part *registry.Participant) string {
	if part.Compacts && p.cfg.AllAdoptLive != nil && p.cfg.AllAdoptLive() {
		return "/lockstep/release?live=true"
	}
	return "/lockstep/release"
}

func (p *Place) adoptReleased(ctx context.Context, part *registry.Participant, moves []engine.Move, errs *adoptionErrors) {
	each := func(moves []engine.Move, work func(engine.Move) error) {
		var g errgroup.Group
		g.SetLimit(adoptionsAtOnce)
		for _, m := range moves {
			g.Go(func() error {
				if err := work(m); err != nil {
					errs.note(&engine.AdoptionError{Participant: part.Name, Slot: m.Slot, Err: err}, "handover")
				}
				return nil
			})
		}
		_ = g.Wait() // It has only nil errors.
	}
	var mu sync.Mutex
	bySource, releases := map[string][]engine.Move{}, map[int][]byte{}
	each(moves, func(m engine.Move) error {
		raw, from, err := p.released(ctx, part, m)
		if err != nil {
			return err
		}
		if isLive := errors.Is(format.Snapshot.CheckJSON("", raw), format.ErrNewer); !isLive || from == p.cfg.Self {
			return p.give(ctx, part, m, raw)
		}
		mu.Lock()
		defer mu.Unlock()
		bySource[from] = append(bySource[from], m)
		releases[m.Slot] = raw
		return nil
	})
	for from, moves := range bySource {
		slots := make([]int, len(moves))
		for i, m := range moves {
			slots[i] = m.Slot
		}
		catchUp := history.CatchUp{SourceRegion: from, Source: p.historyAt(part.Endpoints[from]), Target: p.historyAt(part.Endpoints[p.cfg.Self])}
		behind := catchUp.Complete(ctx, slots)
		// The participant adopts only the slots that have caught up, so one slot's failure need not delay the others.
		each(moves, func(m engine.Move) error {
			if err := p.give(ctx, part, m, releases[m.Slot]); err != nil {
				return errors.Join(behind, err)
			}
			return nil
		})
	}
}

func (p *Place) historyAt(endpoint string) history.Endpoint {
	return func(ctx context.Context, path string, body []byte) ([]byte, error) {
		client := p.cfg.HTTP
		if history.MayTakeLong(path) {
			client = p.patient()
		}
		return exchange(ctx, client, http.MethodPost, endpoint, path, body)
	}
}
