package place

import (
	"context"
	"fmt"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/record"
)

// awaitRebuilt fails while the owner needs this region's record to end a rebuilt transaction, so that the record is kept.
func (p *Place) awaitRebuilt(ctx context.Context, m engine.Move, original *record.Tx) error {
	return awaitOwner(ctx, original, func(ctx context.Context, read engine.Request) (engine.Reply, error) {
		return p.Forward(ctx, m.Owner.Region, read)
	})
}

// awaitOwner waits briefly first, because the owner has only just started its calls. It does not wait for a stopped transaction.
func awaitOwner(ctx context.Context, original *record.Tx, ask func(context.Context, engine.Request) (engine.Reply, error)) error {
	ctx, cancel := context.WithTimeout(ctx, 2*returnedTimeout)
	defer cancel()
	for began := time.Now(); ; time.Sleep(100 * time.Millisecond) {
		owner, err := ask(ctx, engine.Request{Gid: original.State.Gid, Want: engine.WantAccepted, Border: true})
		if err != nil {
			return fmt.Errorf("read it at its owner: %w", err)
		}
		b := engine.NeedsOriginal(&owner.State, &original.State)
		if b == nil || owner.State.Stopped {
			return nil
		}
		if time.Since(began) > returnedTimeout {
			return fmt.Errorf("branch %s is pending at its owner: %s", b.ID, b.Two.LastError)
		}
	}
}
