package place

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/survival"
)

// This file confirms definitions under --survive region, so that their participant may acknowledge them.
//
// A page is delivered to every region that is not out, between two readings of the same roster. A region that was out becomes
// joining after the second reading, so the copy that admits it has the page. Earlier deliveries do not count, because their receiver
// may have lost its disks since.
//
// A region that is out can commit until it has lost its last slot. Only openings are confirmed until then, because it would ignore a freeze.

var errRosterChanged = errors.New("the roster has changed")

// definition identifies a definition in a participant's answer.
type definition struct {
	Account  string `json:"account"`
	Revision int64  `json:"revision"`
	Body     string `json:"body"`
}

// confirmation is the answer of one region, or of all, to a page.
type confirmation struct {
	Delivered []definition
	Refused   []string
	Failed    map[string]string
	Bulk      bool
}

func (p *Place) runConfirmations(ctx context.Context, participant string, active func() bool) {
	r := relay{participant, protocol.EveryRegion}
	for failing := false; ctx.Err() == nil; {
		part := p.registry.Table().Named(participant)
		if !p.relays(part) || !p.mayBeStrict(participant) || !active() {
			p.relayResults.Delete(r)
			delay.Wait(ctx, relayRetry)
			continue
		}
		began := time.Now()
		confirmed, err := p.confirmDefinitions(ctx, part)
		if errors.Is(err, errRosterChanged) {
			continue
		}
		p.relayEnded(ctx, r, err)
		if err != nil && !failing && ctx.Err() == nil {
			p.cfg.Log.Warn("account openings and state changes cannot be confirmed; retrying", "participant", participant, "err", err)
		}
		if failing = err != nil; failing {
			delay.Wait(ctx, relayRetry)
		} else if confirmed == 0 {
			delay.Wait(ctx, relayRetry/4-time.Since(began))
		}
	}
}

// strictRevision returns the mode that a participant has reported last.
func (p *Place) strictRevision(participant string) int64 {
	if revision, ok := p.strictStores.Load(participant); ok {
		return revision.(int64)
	}
	return 0
}

func (p *Place) mayBeStrict(participant string) bool {
	owners := p.Owners()
	return p.cfg.Survive || p.strictRevision(participant) != 0 || owners != nil && survival.AnyStrict(owners)
}

func (p *Place) readRoster(ctx context.Context) (_ survival.Roster, revision int64, _ error) {
	ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()
	roster, row, err := p.cfg.Arbiter.Roster(ctx)
	return roster, row.Rev, err
}

// confirmDefinitions gives a participant the roster's mode, and makes one pass over its unconfirmed definitions.
func (p *Place) confirmDefinitions(ctx context.Context, part *registry.Participant) (confirmed int, _ error) {
	mode := protocol.DefinitionMode{Revision: p.strictRevision(part.Name)} // It must be older than the roster's reading.
	roster, revision, err := p.readRoster(ctx)
	if err != nil {
		return 0, err
	}
	if isStrict := roster.Phase != survival.Off; isStrict != (mode.Revision != 0) {
		if isStrict {
			mode = protocol.StrictDefinitions()
		}
		if _, err := p.post(ctx, part.Endpoints[p.cfg.Self], protocol.Strictness, mode); protocol.HasStatus(err, http.StatusNotFound) {
			return 0, fmt.Errorf("the participant does not wait for confirmations, so a failover can lose its newest definitions; upgrade it: %w", err)
		} else if err != nil {
			return 0, err
		}
		p.strictStores.Delete(part.Name)
	}
	switch state := roster.Regions[p.cfg.Self].State; {
	case roster.Phase == survival.Off:
		return 0, nil
	case roster.Phase == survival.On && state != survival.Current:
		return 0, fmt.Errorf("this region is %s", state)
	}
	return p.confirmPages(ctx, part, roster, revision)
}

func (p *Place) confirmPages(ctx context.Context, part *registry.Participant, roster survival.Roster, revision int64) (confirmed int, _ error) {
	var receivers []string
	for _, region := range p.peersOf(part) {
		if dep := p.Deployment(); !roster.IsOut(region) && !dep.WasRemoved(region) && isHTTP(part.Endpoints[region]) {
			receivers = append(receivers, region)
		}
	}
	for query := (url.Values{"for": {protocol.EveryRegion}}); ; {
		page, err := p.readDefinitions(ctx, part, query)
		if err != nil || page.Next == "" {
			return confirmed, err
		}
		var all confirmation
		err = p.underRoster(ctx, revision, func(ctx context.Context) error {
			var err error
			if all, err = p.deliverDurably(ctx, part, receivers, page); err != nil {
				return err
			}
			if all.Delivered, err = p.withoutPrematureChanges(ctx, roster, all.Delivered); err != nil || !roster.AnyCovered() {
				return err
			}
			accepted := slices.DeleteFunc(slices.Clone(all.Delivered), func(d definition) bool { return slices.Contains(all.Refused, d.Account) })
			return p.keepDefinitions(ctx, part.Name, keptPage{page.Version, accepted})
		})
		if err == nil {
			_, err = p.post(ctx, part.Endpoints[p.cfg.Self], protocol.Delivered, map[string]any{
				"region": protocol.EveryRegion, "peers": append(p.peersOf(part), protocol.EveryRegion), "delivered": all.Delivered, "refused": all.Refused})
		}
		if err != nil {
			return confirmed, err
		}
		confirmed += len(all.Delivered)
		query.Set("after", page.Next)
		if all.Bulk {
			query.Set("bulk", "true")
		}
	}
}

// withoutPrematureChanges returns only the openings while a region that is out has a slot, or is getting one. The rest stay in the outbox.
func (p *Place) withoutPrematureChanges(ctx context.Context, roster survival.Roster, delivered []definition) ([]definition, error) {
	isChange := func(d definition) bool { return d.Revision > 1 }
	if !slices.ContainsFunc(delivered, isChange) || !slices.ContainsFunc(p.Deployment().Regions, roster.IsOut) {
		return delivered, nil
	}
	ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()
	owners, err := p.cfg.Arbiter.Owners(ctx)
	if err != nil {
		return nil, fmt.Errorf("read whether a region that is out still has slots: %w", err)
	}
	if !slices.ContainsFunc(owners[:], func(o slot.Owner) bool { return roster.IsOut(o.Region) || o.To != "" && roster.IsOut(o.To) }) {
		return delivered, nil
	}
	return slices.DeleteFunc(delivered, isChange), nil
}

// deliverDurably is deliverToAll, after which the arbiter notices a database that lacks the page.
// The origin gets its own page too, because the answer to a write is the only proof of that database's position.
func (p *Place) deliverDurably(ctx context.Context, part *registry.Participant, regions []string, page definitionPage) (all confirmation, _ error) {
	if p.cfg.Databases == nil {
		return p.deliverToAll(ctx, part, regions, page)
	}
	err := p.cfg.Databases.Checkpointed(ctx, part.Name, func(aside []string) (err error) {
		var origin errgroup.Group
		origin.Go(func() error {
			_, err := p.postRaw(ctx, part.Endpoints[p.cfg.Self], protocol.Definitions, page.raw)
			return err
		})
		receivers := slices.DeleteFunc(slices.Clone(regions), func(region string) bool { return slices.Contains(aside, region) })
		all, err = p.deliverToAll(ctx, part, receivers, page)
		return errors.Join(err, origin.Wait())
	})
	return all, err
}

// underRoster fails unless the roster still has a revision after work. It also interrupts work, which may wait for a frozen region.
func (p *Place) underRoster(ctx context.Context, revision int64, work func(context.Context) error) error {
	group, ctx := errgroup.WithContext(ctx)
	done := make(chan struct{})
	group.Go(func() error {
		defer close(done)
		return work(ctx)
	})
	group.Go(func() error {
		for isDone := false; !isDone; {
			select {
			case <-done:
				isDone = true
			case <-time.After(relayRetry):
			}
			if _, now, err := p.readRoster(ctx); err != nil {
				return err
			} else if now != revision {
				return errRosterChanged
			}
		}
		return nil
	})
	return group.Wait()
}

// deliverToAll returns as delivered the definitions that all of some regions have taken, and those that their home has refused.
func (p *Place) deliverToAll(ctx context.Context, part *registry.Participant, regions []string, page definitionPage) (confirmation, error) {
	answers, failures := make([]confirmation, len(regions)), make([]error, len(regions))
	var posts sync.WaitGroup
	for i, region := range regions {
		posts.Go(func() {
			raw, err := p.deliverPage(ctx, part, region, page)
			if failures[i] = err; err == nil {
				failures[i] = json.Unmarshal(raw, &answers[i])
			}
		})
	}
	posts.Wait()
	all, copies := confirmation{Bulk: true}, map[definition]int{}
	for _, answer := range answers {
		all.Refused, all.Bulk = append(all.Refused, answer.Refused...), all.Bulk && answer.Bulk
		for _, d := range answer.Delivered {
			copies[d]++
		}
	}
	for _, d := range page.Definitions {
		if copies[d] == len(regions) || slices.Contains(all.Refused, d.Account) {
			all.Delivered = append(all.Delivered, d)
		}
	}
	return all, errors.Join(failures...)
}

// watchedPageMax is the largest page whose delivery says how fast a region is. An import's pages take long anywhere.
const watchedPageMax = 10

func (p *Place) deliverPage(ctx context.Context, part *registry.Participant, region string, page definitionPage) (_ []byte, err error) {
	if p.cfg.WatchDelivery != nil && len(page.Definitions) <= watchedPageMax {
		ended := p.cfg.WatchDelivery(part.Name, region)
		defer func() { ended(err) }()
	}
	return p.postRaw(ctx, part.Endpoints[region], protocol.Definitions+"?exact=true", page.raw)
}
