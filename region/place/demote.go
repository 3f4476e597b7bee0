package place

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/region/batching"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/registry"
)

// demotionPatience lets the waiting slots gather behind a slow request. A request takes about as long for many slots as for one.
const demotionPatience = 5 * time.Second

// sharedDemotions is how often a slot joins a shared request, so that one passing error does not end the sharing.
const sharedDemotions = 2

// demote has a participant of a returning region give up a slot. If its history stays behind, concurrent calls share a request.
func (p *Place) demote(ctx context.Context, part *registry.Participant, m engine.Move) error {
	h := home{Slot: m.Slot, Epoch: m.Owner.Epoch}
	encoded, err := json.Marshal(h)
	if err != nil {
		return fmt.Errorf("encode the home of slot %d: %w", h.Slot, err)
	}
	own, endpoint := []string{string(encoded)}, part.Endpoints[p.cfg.Self]
	send := func(ctx context.Context, homes []string) (map[string]struct{}, error) {
		return nil, p.move(ctx, endpoint, protocol.Homes, []byte("["+strings.Join(homes, ",")+"]"))
	}
	if !part.Compacts {
		return p.demoteAlone(ctx, endpoint, m)
	}
	merger, _ := p.demotions.LoadOrStore(endpoint, &batching.Merger[struct{}]{Fetch: send, Timeout: time.Minute, Patience: demotionPatience})
	for range sharedDemotions {
		_, _, err = merger.(*batching.Merger[struct{}]).Read(ctx, own)
		if hasTimedOut := errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil; hasTimedOut {
			break
		}
		if _, isRefused := errors.AsType[*protocol.StatusError](err); !isRefused {
			return err
		}
	}
	return p.demoteAlone(ctx, endpoint, m) // The shared requests may have failed because of another slot.
}

// demoteAlone waits in a queue of its own, so that hundreds of single requests do not delay a shared one.
// A slot that this region takes over meanwhile leaves the queue without a request, because it is not served until then.
// The demotion for a slot that is already this region's again has an earlier epoch on purpose, and is always sent.
func (p *Place) demoteAlone(ctx context.Context, endpoint string, m engine.Move) error {
	h := home{Slot: m.Slot, Epoch: m.Owner.Epoch}
	endTurn, err := p.awaitTurn(ctx, "single demotions at "+endpoint, demotionsAtOnce)
	if err != nil {
		return err
	}
	defer endTurn()
	isHandBack := m.Owner.Region != p.cfg.Self
	if owners := p.Owners(); isHandBack && owners != nil && owners[h.Slot].Epoch > h.Epoch {
		return engine.ErrOwnerChanged
	}
	body, err := json.Marshal([]home{h})
	if err != nil {
		return fmt.Errorf("encode the home of slot %d: %w", h.Slot, err)
	}
	return p.move(ctx, endpoint, protocol.Homes, body)
}
