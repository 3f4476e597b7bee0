package place

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"time"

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

const relayRetry = time.Second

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
	for failing := false; ctx.Err() == nil; {
		part := p.registry.Table().Named(r.participant)
		if part == nil || part.Can == nil || !part.Can.Apply || !isHTTP(part.Endpoints[p.cfg.Self]) || !isHTTP(part.Endpoints[r.to]) || !active() {
			p.undelivered.Delete(r)
			pause(ctx, relayRetry/4)
			continue
		}
		began := time.Now()
		delivered, problems, err := p.deliver(ctx, part, r.to)
		p.undelivered.Store(r, problems)
		if err != nil && !failing && ctx.Err() == nil {
			p.cfg.Log.Warn("account openings and state changes are not being replicated; retrying", "participant", part.Name, "to", r.to, "err", err)
		}
		if failing = err != nil; failing {
			pause(ctx, relayRetry)
		} else if delivered == 0 {
			pause(ctx, relayRetry/4-time.Since(began)) // An idle participant has already held the request for longer.
		}
	}
}

// deliver makes one pass over a participant's outbox.
func (p *Place) deliver(ctx context.Context, part *registry.Participant, to string) (delivered int, problems []AccountProblem, err error) {
	source := part.Endpoints[p.cfg.Self]
	peers := slices.DeleteFunc(slices.Collect(maps.Keys(part.Endpoints)), func(region string) bool { return region == p.cfg.Self })
	failed := func(account, cause string) {
		problems = append(problems, AccountProblem{to, part.Name, account, slot.Of(account), "its opening or state has not arrived from " + p.cfg.Self + ": " + cause})
	}
	for after := ""; ; {
		var page struct {
			Definitions []struct{ Account string }
			Next        string
		}
		raw, err := p.get(ctx, source, "/lockstep/definitions?"+url.Values{"for": {to}, "after": {after}}.Encode())
		if err == nil {
			err = json.Unmarshal(raw, &page)
		}
		if err != nil || page.Next == "" {
			return delivered, problems, err
		}
		var result struct {
			Delivered []json.RawMessage
			Failed    map[string]string
		}
		if raw, err = p.postRaw(ctx, part.Endpoints[to], "/lockstep/definitions", raw); err == nil {
			err = json.Unmarshal(raw, &result)
		}
		if err != nil {
			// With a participant of an older release, users open each account in every region.
			if old := (*answerError)(nil); !errors.As(err, &old) || old.status != http.StatusNotFound {
				for _, d := range page.Definitions {
					failed(d.Account, err.Error())
				}
			}
			return delivered, problems, err
		}
		for account, cause := range result.Failed {
			failed(account, cause)
		}
		if _, err := p.post(ctx, source, "/lockstep/delivered", map[string]any{"region": to, "peers": peers, "delivered": result.Delivered}); err != nil {
			return delivered, problems, err
		}
		after, delivered = page.Next, delivered+len(result.Delivered)
	}
}

// Undelivered returns the accounts whose last delivery to another region failed.
func (p *Place) Undelivered() (all []AccountProblem) {
	for _, problems := range p.undelivered.Range {
		all = append(all, problems.([]AccountProblem)...)
	}
	return all
}

func pause(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}
