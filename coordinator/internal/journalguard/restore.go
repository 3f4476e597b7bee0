package journalguard

import (
	"context"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
)

// RecordLoss stores a receipt that no journal can match, so every slot refuses unknown gids until the loss is accepted.
func RecordLoss(ctx context.Context, etcd clientv3.KV) error {
	r := &receipt{writer: newWriterID(), last: 1}
	for n := range r.slots {
		r.slots[n] = 1
	}
	return putReceipts(ctx, etcd, r)
}

// CheckOnly returns a guard that enforces existing receipts and writes no new ones.
func (g *Guard) CheckOnly() engine.JournalGuard { return checkOnly{g} }

type checkOnly struct{ *Guard }

func (c checkOnly) Append(ctx context.Context, rows []engine.Row) error {
	return c.journal.Append(ctx, rows)
}
