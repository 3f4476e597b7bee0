package place

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/region/applier"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/registry"
)

// blockIncomplete has a participant block the accounts of a slot that lack a committed effect. The slot must not be adopted
// if this fails, for example because the participant cannot block single accounts.
func (p *Place) blockIncomplete(ctx context.Context, part *registry.Participant, m engine.Move) error {
	if p.cfg.Unapplied == nil {
		return nil
	}
	for _, f := range p.cfg.Unapplied(m.Slot) {
		owner, path := p.registry.Table().Split(f.Call.URL)
		if owner != nil && owner.DatabaseOf(f.Call.AccountSlot).Endpoints[p.cfg.Self] != part.Endpoints[p.cfg.Self] {
			continue
		}
		cause := fmt.Sprintf("branch %s of %s is committed but not applied: %s", f.Call.Branch, f.Call.Gid, f.Cause)
		hold := f.Call.OpWord == applier.HoldWord
		if hold {
			cause = fmt.Sprintf("the hold of branch %s of %s could not be recreated: %s", f.Call.Branch, f.Call.Gid, f.Cause)
		}
		raw, err := p.post(ctx, part.Endpoints[p.cfg.Self], protocol.Blocks, map[string]any{
			"slot": m.Slot, "epoch": m.Owner.Epoch, "gid": f.Call.Gid, "branch": f.Call.Branch, "path": path, "payload": f.Call.Payload, "hold": hold, "cause": cause,
		})
		var answer struct{ Blocked bool }
		if err == nil && (json.Unmarshal(raw, &answer) != nil || !answer.Blocked) {
			err = errors.New("the participant did not confirm the block")
		}
		if err != nil {
			return fmt.Errorf("%s; its account could not be blocked: %w", cause, err)
		}
	}
	return nil
}
