package place

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/region/format"
	"github.com/lockstep-tx/lockstep/region/history"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/survival"
)

// This file adopts released slots. A live release has no history, so its replica first catches up; see package history.

func (p *Place) releasePath(part *registry.Participant) string {
	if part.Compacts && p.cfg.AllAdoptLive != nil && p.cfg.AllAdoptLive() {
		return protocol.Release + "?live=true"
	}
	return protocol.Release
}

// adoptReleased adopts live releases together. It takes any other slot alone, so that its failure affects only that slot.
func (p *Place) adoptReleased(ctx context.Context, part *registry.Participant, moves []engine.Move, errs *adoptionErrors) {
	bySource := map[string]map[int]engine.Move{}
	for _, m := range p.withoutAdopted(ctx, part, moves) {
		from := p.releaser(m)
		if bySource[from] == nil {
			bySource[from] = map[int]engine.Move{}
		}
		bySource[from][m.Slot] = m
	}
	var g errgroup.Group
	g.SetLimit(adoptionsAtOnce)
	for from, left := range bySource {
		ctx, stop := p.untilFailedOver(ctx, from)
		defer stop()
		if part.Compacts && part.Endpoints[from] != "" {
			if err := p.adoptTogether(ctx, part, from, left); err != nil && ctx.Err() == nil {
				p.cfg.Log.Warn("slots were not adopted together; trying them one by one", "participant", part.Name, "slots", len(left), "err", err)
			}
		}
		for _, m := range left {
			g.Go(func() error {
				if err := p.adopt(ctx, part, m); err != nil {
					errs.note(&engine.AdoptionError{Participant: part.Name, Slot: m.Slot, Err: err}, "handover")
				}
				return nil
			})
		}
	}
	_ = g.Wait() // It has only nil errors.
}

// untilFailedOver ends a wait for a region that --survive region has failed over. That wait would delay the promotion of every account.
// A slot whose adoption has failed is taken again, and is then promoted without its release.
func (p *Place) untilFailedOver(ctx context.Context, region string) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	deployment := p.Deployment()
	go func() {
		for region != p.cfg.Self && ctx.Err() == nil {
			changed := p.Changed()
			if owners := p.Owners(); owners != nil && survival.AllStrict(owners) && owners.Unrecovered()[deployment.Index(region)] {
				cancel(fmt.Errorf("region %s has been failed over", region))
			}
			select {
			case <-changed:
			case <-ctx.Done():
			}
		}
	}()
	return ctx, func() { cancel(nil) }
}

// withoutAdopted leaves out the slots that need no release. A restarted coordinator checks all its slots again, and
// another region may be down by then.
//
// A slot from another region was a replica here, and only an adoption makes a replica a home. A slot that has stayed needs only its epoch.
func (p *Place) withoutAdopted(ctx context.Context, part *registry.Participant, moves []engine.Move) []engine.Move {
	if len(moves) == 0 {
		return nil
	}
	var fences []home
	raw, err := p.get(ctx, part.Endpoints[p.cfg.Self], protocol.State)
	if err != nil || json.Unmarshal(raw, &fences) != nil {
		return moves // Their adoption reports the cause.
	}
	var stayed, others []engine.Move
	for _, m := range moves {
		i := slices.IndexFunc(fences, func(h home) bool { return h.Slot == m.Slot && h.Here && h.Epoch.Region() == m.Owner.Epoch.Region() })
		switch {
		case i >= 0 && p.releaser(m) == p.cfg.Self && fences[i].Epoch >= slot.Initial(m.Owner.Epoch.Region()):
			stayed = append(stayed, m)
		case i < 0 || fences[i].Epoch != m.Owner.Epoch:
			others = append(others, m)
		}
	}
	if err := p.raiseHomes(ctx, part, stayed); err != nil {
		p.cfg.Log.Warn("could not raise the epochs of some slots; looking for their releases", "participant", part.Name, "slots", len(stayed), "err", err)
		return append(others, stayed...)
	}
	return others
}

// raiseHomes adopts slots without their releases. The participant refuses that for a slot that it has released meanwhile.
func (p *Place) raiseHomes(ctx context.Context, part *registry.Participant, moves []engine.Move) error {
	var requests errgroup.Group
	requests.SetLimit(adoptionsAtOnce)
	var together []history.Release
	for _, m := range moves {
		if part.Compacts {
			together = append(together, history.Release{Slot: m.Slot, Epoch: int64(m.Owner.Epoch)})
		} else {
			requests.Go(func() error { return p.give(ctx, part, m, nil) })
		}
	}
	if len(together) == 0 {
		return requests.Wait()
	}
	_, err := history.Ask[struct{}](ctx, p.historyAt(part.Endpoints[p.cfg.Self]), history.DoAdopt, together)
	return err
}

// adoptTogether removes the moves that it has adopted.
func (p *Place) adoptTogether(ctx context.Context, part *registry.Participant, from string, moves map[int]engine.Move) error {
	c := p.catchUp(part, from)
	last, err := history.Ask[[]history.Release](ctx, c.Source, history.DoReleased, history.Selection{Slots: slices.Sorted(maps.Keys(moves))})
	releases := map[int]history.Release{}
	for _, r := range last {
		if epoch := int64(moves[r.Slot].Owner.Epoch); r.Epoch == epoch-epoch%100 {
			r.Epoch = epoch
			releases[r.Slot] = r
		}
	}
	if err != nil || len(releases) == 0 {
		return err
	}
	adopt := func(slots []int) error {
		var ready []history.Release
		for _, n := range slots {
			ready = append(ready, releases[n])
		}
		if _, err := history.Ask[struct{}](ctx, c.Target, history.DoAdopt, ready); err != nil {
			return err
		}
		for _, n := range slots {
			delete(moves, n)
		}
		return nil
	}
	slots := slices.Sorted(maps.Keys(releases))
	if from == p.cfg.Self {
		return adopt(slots)
	}
	return c.CompleteEach(ctx, slots, adopt)
}

func (p *Place) adopt(ctx context.Context, part *registry.Participant, m engine.Move) error {
	raw, from, err := p.released(ctx, part, m)
	if err != nil {
		return err
	}
	if from != p.cfg.Self && errors.Is(format.Snapshot.CheckJSON("", raw), format.ErrNewer) {
		if err := p.catchUp(part, from).Complete(ctx, []int{m.Slot}); err != nil {
			return err
		}
	}
	return p.give(ctx, part, m, raw)
}

func (p *Place) catchUp(part *registry.Participant, from string) history.CatchUp {
	return history.CatchUp{SourceRegion: from, Source: p.historyAt(part.Endpoints[from]), Target: p.historyAt(part.Endpoints[p.cfg.Self])}
}

func (p *Place) historyAt(endpoint string) history.Endpoint {
	return func(ctx context.Context, path string, body []byte) ([]byte, error) {
		client := p.cfg.HTTP
		if history.MayTakeLong(path) {
			client = p.patient()
		}
		return protocol.Client{HTTP: client, Endpoint: endpoint}.Do(ctx, http.MethodPost, path, body)
	}
}
