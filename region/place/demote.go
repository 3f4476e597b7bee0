package place

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/region/batching"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/registry"
)

// demote has a participant of a returning region give up a slot. If its history stays behind, concurrent calls share a request.
func (p *Place) demote(ctx context.Context, part *registry.Participant, h home) error {
	encoded, err := json.Marshal(h)
	if err != nil {
		return fmt.Errorf("encode the home of slot %d: %w", h.Slot, err)
	}
	own, endpoint := []string{string(encoded)}, part.Endpoints[p.cfg.Self]
	send := func(ctx context.Context, homes []string) (map[string]struct{}, error) {
		return nil, p.move(ctx, endpoint, protocol.Homes, []byte("["+strings.Join(homes, ",")+"]"))
	}
	if part.Compacts {
		merger, _ := p.demotions.LoadOrStore(endpoint, &batching.Merger[struct{}]{Fetch: send, Timeout: time.Minute})
		if _, _, err := merger.(*batching.Merger[struct{}]).Read(ctx, own); err == nil {
			return nil
		}
	}
	_, err = send(ctx, own) // A shared request may have failed because of another slot.
	return err
}
