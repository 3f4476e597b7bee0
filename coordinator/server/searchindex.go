package server

import (
	"context"
	"time"
)

// indexEvery is far longer than an append, so the rows below one round's newest id have committed by the next round.
const indexEvery = 30 * time.Second

// indexJournal maintains the search index until ctx ends.
func (s *Server) indexJournal(ctx context.Context) {
	var settled int64
	for failing := false; ; {
		select {
		case <-time.After(indexEvery):
		case <-ctx.Done():
			return
		}
		newest, err := s.journal.UpdateSearchIndex(ctx, settled)
		if err != nil && !failing && ctx.Err() == nil {
			s.log.Warn("searches are slow because their index cannot be updated; if privileges are missing, run lockstep migrate and grant access to lockstep_search", "err", err)
		}
		failing = err != nil
		settled = newest
	}
}
