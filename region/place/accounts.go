package place

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/coordinator/clock"
	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file speaks with participants about the homes of accounts: docs/regions.md has the addresses.

// home is one fence row as participants take it.
type home struct {
	Slot  int        `json:"slot"`
	Epoch slot.Epoch `json:"epoch"`
	Here  bool       `json:"here"`
}

// errUnknown: nobody may be taken for nobody.
var errUnknown = errors.New("the participants are not known yet: the arbiter has not answered since startup")

// movable lists the participants of this region whose accounts move, with their endpoints here.
func (p *Place) movable() ([]registry.Participant, error) {
	t := p.registry.Table()
	if t == nil {
		return nil, errUnknown
	}
	var out []registry.Participant
	for _, part := range t.Databases() {
		if part.Can != nil && part.Can.Movable && isHTTP(part.Endpoints[p.cfg.Self]) {
			out = append(out, part)
		}
	}
	return out, nil
}

func isHTTP(u string) bool {
	return strings.HasPrefix(u, "http://") || strings.HasPrefix(u, "https://")
}

// Release is engine.Regions's.
func (p *Place) Release(ctx context.Context, moves []engine.Move) error {
	var homes []home
	for _, m := range moves {
		homes = append(homes, home{Slot: m.Slot, Epoch: m.Owner.Epoch.Released()})
	}
	body, err := json.Marshal(homes)
	if err != nil {
		return err
	}
	parts, err := p.movable()
	if err != nil {
		return err
	}
	return p.releaseAt(ctx, parts, body)
}

// releaseAt asks all participants at once, because payments pause from the first release until the last.
func (p *Place) releaseAt(ctx context.Context, parts []registry.Participant, body []byte) error {
	var g errgroup.Group
	for _, part := range parts {
		g.Go(func() error {
			if err := p.move(ctx, part.Endpoints[p.cfg.Self], p.releasePath(&part), body); err != nil {
				return fmt.Errorf("participant %s: %w", part.Name, err)
			}
			return nil
		})
	}
	return g.Wait()
}

// Adopt is engine.Regions's. What was released is at the region that the slot came from, or here where a move was undone.
func (p *Place) Adopt(ctx context.Context, moves []engine.Move) error {
	parts, err := p.movable()
	if err != nil {
		return err
	}
	parts, skipped := p.splitUsable(parts)
	var unrecovered map[int]bool
	if owners := p.Owners(); owners != nil {
		unrecovered = owners.Unrecovered()
	}
	errs := make([]error, len(parts))
	var all sync.WaitGroup
	for i, part := range parts {
		all.Go(func() {
			var failures adoptionErrors
			left := p.partial.left(part.Name, moves, unrecovered)
			if len(left) > 0 {
				p.adoptAll(ctx, &part, left, &failures)
			}
			if errs[i] = errors.Join(failures.list...); errs[i] == nil && len(skipped) > 0 {
				p.partial.note(part.Name, left, unrecovered)
			}
		})
	}
	all.Wait()
	p.adopted.Store(true)
	if len(skipped) > 0 {
		return &engine.SkippedError{Databases: skipped, Others: errors.Join(errs...)}
	}
	return errors.Join(errs...)
}

// adoptAll has one participant adopt; what fails is noted, and the others go on.
func (p *Place) adoptAll(ctx context.Context, part *registry.Participant, moves []engine.Move, errs *adoptionErrors) {
	var taken, planned []engine.Move
	for _, m := range moves {
		if m.Owner.Forced() {
			taken = append(taken, m)
		} else {
			planned = append(planned, m)
		}
	}
	var g errgroup.Group
	g.Go(func() error { p.adoptReleased(ctx, part, planned, errs); return nil })
	if len(taken) > 0 {
		errs.note(p.adoptForced(ctx, part, taken), "participant %s, %d slots", part.Name, len(taken))
	}
	_ = g.Wait() // it has only nil errors
}

type adoptionErrors struct {
	mu   sync.Mutex
	list []error
}

// note takes note of an error, and of what it is about; nil is none.
func (e *adoptionErrors) note(err error, format string, args ...any) {
	if err == nil {
		return
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.list = append(e.list, fmt.Errorf("%s: %w", fmt.Sprintf(format, args...), err))
}

// adoptionsAtOnce bounds the adoptions under way at one participant.
const adoptionsAtOnce = 8

// releaser returns the region in which a move's release is expected.
func (p *Place) releaser(m engine.Move) string {
	if s := m.Owner.Seal; s != nil && m.Owner.Status != slot.Sealed && s.Epoch.Released() == m.Owner.Epoch-m.Owner.Epoch%100 {
		return p.RegionName(s.Epoch.Region())
	}
	return p.cfg.Self
}

// released returns the release that a move must adopt, and the region that made it.
func (p *Place) released(ctx context.Context, part *registry.Participant, m engine.Move) ([]byte, string, error) {
	from := p.releaser(m)
	source, ok := part.Endpoints[from]
	if !ok {
		return nil, "", fmt.Errorf("it has no endpoint in region %s, where its accounts were released", from)
	}
	// Every epoch that may follow E has the same hundreds, and so has the release between them.
	released := m.Owner.Epoch - m.Owner.Epoch%100
	raw, err := p.fetch(ctx, source, fmt.Sprintf(protocol.Released+"?slot=%d&epoch=%d", m.Slot, released))
	if protocol.HasStatus(err, http.StatusNotFound) {
		return p.lastReleased(ctx, part, m)
	}
	return raw, from, err
}

// give has a participant here adopt a slot with what was released of it.
func (p *Place) give(ctx context.Context, part *registry.Participant, m engine.Move, released []byte) error {
	return p.move(ctx, part.Endpoints[p.cfg.Self], fmt.Sprintf(protocol.Adopt+"?slot=%d&epoch=%d", m.Slot, m.Owner.Epoch), released)
}

// lastReleased gives what the last release of a slot gave, in whichever region: nobody can have moved the slot away from
// where it was adopted without releasing it there, so that it is the last home's. It is needed where a move began before the
// accounts of the one before were adopted, and was undone before it released anything. nil when there was never a release; a
// participant that is a copy refuses to be home without it. A region that does not answer is an error: it may have the last.
func (p *Place) lastReleased(ctx context.Context, part *registry.Participant, m engine.Move) (last []byte, from string, _ error) {
	var at slot.Epoch
	for region, source := range part.Endpoints {
		asking, stop := p.untilFailedOver(ctx, region)
		raw, epoch, err := p.releasedBelow(asking, source, m)
		stop()
		if err != nil {
			return nil, "", fmt.Errorf("what was released in region %s: %w", region, err)
		}
		if epoch > at {
			last, from, at = raw, region, epoch
		}
	}
	return last, from, nil
}

// releasedBelow gives what an endpoint's last release of a slot before the move's owner gave, and its epoch; 0 where there was none.
func (p *Place) releasedBelow(ctx context.Context, endpoint string, m engine.Move) ([]byte, slot.Epoch, error) {
	raw, err := p.fetch(ctx, endpoint, fmt.Sprintf(protocol.Released+"?slot=%d&epoch=%d&last=true", m.Slot, m.Owner.Epoch))
	if protocol.HasStatus(err, http.StatusNotFound) {
		return nil, 0, nil
	}
	var s struct{ Epoch slot.Epoch }
	if err == nil {
		err = json.Unmarshal(raw, &s)
	}
	return raw, s.Epoch, err
}

// introduce tells the region's participants which slots have their home here, whenever there are new ones, and once a
// minute: one whose database is new learns that it holds copies.
func (p *Place) introduce(ctx context.Context) {
	told := map[string]time.Time{}
	for {
		registered, moved := p.registry.Changed(), p.Changed()
		m := p.owners.Load()
		parts, _ := p.movable() // soon again
		parts, _ = p.splitUsable(parts)
		for _, part := range parts {
			endpoint := part.Endpoints[p.cfg.Self]
			if m == nil || time.Since(told[endpoint]) < time.Minute {
				continue
			}
			var homes []home
			for n, o := range m {
				if o.Status == slot.Active {
					homes = append(homes, home{Slot: n, Epoch: o.Epoch, Here: o.Region == p.cfg.Self})
				}
			}
			if _, err := p.post(ctx, endpoint, protocol.Homes, homes); err != nil {
				if ctx.Err() == nil {
					p.cfg.Log.Warn("could not notify a participant of its home slots; retrying", "participant", part.Name, "err", err)
				}
				told[endpoint] = time.Now().Add(-59500 * time.Millisecond)
				continue
			}
			told[endpoint] = time.Now()
			if err := p.liftStalePolicies(ctx, endpoint, m); err != nil && ctx.Err() == nil {
				p.cfg.Log.Warn("could not check for at-risk policies that have outlived their failover; retrying in a minute", "participant", part.Name, "err", err)
			}
		}
		select {
		case <-registered:
		case <-moved:
		case <-time.After(clock.UntilTick(time.Second)):
		case <-ctx.Done():
			return
		}
	}
}

// Probe asks a participant's endpoint what it can do. One that has no probe (404, 405, 501, or an answer that is none) is
// unfenced: the zero Capabilities and no error. Anything else is an error, and says nothing of what it can do.
func Probe(ctx context.Context, client *http.Client, endpoint string) (registry.Capabilities, error) {
	var can registry.Capabilities
	if !isHTTP(endpoint) {
		return can, nil // the probe is HTTP; a participant over gRPC alone has none
	}
	raw, err := protocol.Client{HTTP: client, Endpoint: endpoint}.Do(ctx, http.MethodGet, protocol.Probe, nil)
	switch {
	case protocol.HasStatus(err, http.StatusNotFound, http.StatusMethodNotAllowed, http.StatusNotImplemented):
		return can, nil
	case err != nil:
		return can, err
	}
	if json.Unmarshal(raw, &can) != nil {
		return registry.Capabilities{}, nil // it answers everything, and means nothing by it
	}
	return can, nil
}
