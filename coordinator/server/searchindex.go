package server

import (
	"context"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/tasks"
	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/journal"
)

// indexEvery is far longer than an append, so the rows below one round's newest id have committed by the next round.
const indexEvery = 30 * time.Second

// indexJournal maintains one database's search index until ctx ends.
func (s *Server) indexJournal(ctx context.Context, db *journal.Journal) {
	var settled int64
	for failing := false; ; {
		if !delay.Wait(ctx, indexEvery) {
			return
		}
		newest, err := db.UpdateSearchIndex(ctx, settled)
		if err != nil && !failing && ctx.Err() == nil {
			s.log.Warn("searches are slow because their index cannot be updated; if privileges are missing, run lockstep migrate and grant access to lockstep_search", "err", err)
		}
		tasks.RoundEnded(ctx, err)
		failing = err != nil
		settled = newest
	}
}
