package place

import (
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file delivers account openings and state changes from this region's participants to the other regions.

// AccountProblem says why an account is incomplete in a region.
type AccountProblem struct {
	Region      string `json:"region"`
	Participant string `json:"participant"`
	Account     string `json:"account"`
	Slot        int    `json:"slot"`
	Cause       string `json:"cause"`
}

// relay identifies one participant's deliveries to one region.
type relay struct{ participant, to string }

const (
	relayRetry = time.Second
	// refusalRetry is how often refused definitions are offered again, which shows whether they have been repaired.
	refusalRetry = 5 * time.Second
	// maxRelayProblems bounds the problems of one pass.
	maxRelayProblems = 200
)

// relayPass is the result of one pass over a participant's definitions.
type relayPass struct {
	delivered int
	// refused lists the accounts that their home refused, and failed those that could not be delivered.
	failed, refused []AccountProblem
}

// RelayDefinitions delivers definitions until ctx ends, whenever active reports true. Several coordinators may do so at once.
func (p *Place) RelayDefinitions(ctx context.Context, active func() bool) {
	var wg sync.WaitGroup
	defer wg.Wait()
	started := map[relay]bool{}
	for ctx.Err() == nil {
		changed := p.registry.Changed()
		var databases []registry.Participant
		if table := p.registry.Table(); table != nil {
			databases = table.Databases()
		}
		for _, part := range databases {
			if r := (relay{part.Name, protocol.EveryRegion}); !started[r] {
				started[r] = true
				wg.Go(func() { p.runConfirmations(ctx, r.participant, active) })
			}
			for region := range part.Endpoints {
				if r := (relay{part.Name, region}); region != p.cfg.Self && !started[r] {
					started[r] = true
					wg.Go(func() { p.runRelay(ctx, r, active) })
				}
			}
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

func (p *Place) runRelay(ctx context.Context, r relay, active func() bool) {
	var refused []AccountProblem
	var refusalsDue time.Time
	for failing := false; ctx.Err() == nil; {
		part := p.registry.Table().Named(r.participant)
		if !p.relays(part) || !isHTTP(part.Endpoints[r.to]) || !active() {
			p.undelivered.Delete(r)
			p.relayResults.Delete(r)
			delay.Wait(ctx, relayRetry/4)
			continue
		}
		began := time.Now()
		pass, err := p.deliver(ctx, part, r.to, false)
		if err == nil && (len(pass.refused) > 0 || began.After(refusalsDue)) {
			var again relayPass
			if again, err = p.deliver(ctx, part, r.to, true); err == nil {
				refused = append(again.refused, again.failed...)
			}
			refusalsDue = time.Now().Add(refusalRetry)
		}
		p.undelivered.Store(r, slices.Concat(pass.failed, refused))
		p.relayEnded(ctx, r, err)
		if err != nil && !failing && ctx.Err() == nil {
			p.cfg.Log.Warn("account openings and state changes are not being replicated; retrying", "participant", part.Name, "to", r.to, "err", err)
		}
		if failing = err != nil; failing {
			delay.Wait(ctx, relayRetry)
		} else if pass.delivered == 0 {
			delay.Wait(ctx, relayRetry/4-time.Since(began)) // An idle participant has already held the request for longer.
		}
	}
}

func (p *Place) relays(part *registry.Participant) bool { return relaysIn(part, p.cfg.Self) }

func relaysIn(part *registry.Participant, region string) bool {
	return part != nil && part.Can != nil && part.Can.Apply && isHTTP(part.Endpoints[region])
}

func (p *Place) peersOf(part *registry.Participant) []string {
	return slices.DeleteFunc(slices.Collect(maps.Keys(part.Endpoints)), func(region string) bool { return region == p.cfg.Self })
}

// definitionPage is a page of an outbox. Its receivers get raw.
type definitionPage struct {
	Version     int
	Definitions []definition
	Next        string
	// Strict is the revision of the participant's protocol.DefinitionMode, or 0.
	Strict int64
	raw    []byte
}

func (p *Place) readDefinitions(ctx context.Context, part *registry.Participant, query url.Values) (page definitionPage, err error) {
	if page.raw, err = p.get(ctx, part.Endpoints[p.cfg.Self], protocol.Definitions+"?"+query.Encode()); err == nil {
		err = json.Unmarshal(page.raw, &page)
	}
	if err == nil {
		p.strictStores.Store(part.Name, page.Strict)
	}
	return page, err
}

// deliver makes one pass over a participant's outbox, or over the first of its refused definitions.
func (p *Place) deliver(ctx context.Context, part *registry.Participant, to string, refusals bool) (pass relayPass, _ error) {
	source := part.Endpoints[p.cfg.Self]
	peers := p.peersOf(part)
	note := func(list *[]AccountProblem, account, cause string) {
		if len(*list) < maxRelayProblems {
			*list = append(*list, AccountProblem{to, part.Name, account, slot.Of(account), cause})
		}
	}
	failed := func(account, cause string) {
		note(&pass.failed, account, "its opening or state has not arrived from "+p.cfg.Self+": "+cause)
	}
	query := url.Values{"for": {to}}
	if refusals {
		query.Set("refused", "true")
	}
	for !refusals || len(pass.refused) < maxRelayProblems {
		page, err := p.readDefinitions(ctx, part, query)
		if err != nil || page.Next == "" {
			return pass, err
		}
		var result struct {
			Delivered []json.RawMessage
			Failed    map[string]string
			Refused   []string
			Bulk      bool
		}
		raw, err := p.postRaw(ctx, part.Endpoints[to], protocol.Definitions, page.raw)
		if err == nil {
			err = json.Unmarshal(raw, &result)
		}
		if err != nil {
			// With a participant of an older release, users open each account in every region.
			if !protocol.HasStatus(err, http.StatusNotFound) {
				for _, d := range page.Definitions {
					failed(d.Account, err.Error())
				}
			}
			return pass, err
		}
		for account, cause := range result.Failed {
			failed(account, cause)
		}
		if _, err := p.post(ctx, source, protocol.Delivered, map[string]any{"region": to, "peers": peers, "delivered": result.Delivered, "refused": result.Refused}); err != nil {
			return pass, err
		}
		for _, account := range result.Refused {
			note(&pass.refused, account, "its home refused the opening from "+p.cfg.Self+", because it has a different row or opening; run lockstep drift run")
		}
		pass.delivered += len(result.Delivered)
		query.Set("after", page.Next)
		if result.Bulk {
			query.Set("bulk", "true")
		}
	}
	return pass, nil
}

// Undelivered returns the accounts whose last delivery to another region failed or was refused.
func (p *Place) Undelivered() (all []AccountProblem) {
	for _, problems := range p.undelivered.Range {
		all = append(all, problems.([]AccountProblem)...)
	}
	return all
}
