package journalguard

import (
	"context"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
)

// RecordLoss stores a receipt that no journal can match, so every slot refuses unknown gids until the loss is accepted.
func RecordLoss(ctx context.Context, etcd clientv3.KV) error {
	var g Guard
	g.startWriter()
	g.own.last = 1
	for n := range g.own.slots {
		g.own.slots[n] = 1
	}
	return g.own.put(ctx, etcd)
}

// CheckOnly returns a guard that enforces existing receipts and writes no new ones.
func (g *Guard) CheckOnly() engine.JournalGuard { return checkOnly{g} }

type checkOnly struct{ *Guard }

func (c checkOnly) Append(ctx context.Context, rows []engine.Row) error {
	return c.journal.Append(ctx, rows)
}
