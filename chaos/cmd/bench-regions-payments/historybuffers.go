package main

import (
	"cmp"
	"context"
	"fmt"

	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
	"github.com/lockstep-tx/lockstep/chaos/internal/fill"
)

const (
	// indexBytesPerOrder covers an order and its buyer in all four databases.
	indexBytesPerOrder = 4000
	// spareBuffersMB is for the tables' pages, and for the payments of the run.
	spareBuffersMB = 1024
)

func (b *historyCmd) buffersMB() int {
	return cmp.Or(b.Buffers, spareBuffersMB+max(b.Small, b.Large)*indexBytesPerOrder>>20)
}

// loadIndexes reads the indexes into the shared buffers. A server that had taken the orders would have them there, but the fill bypasses them.
func (s *historyCase) loadIndexes(ctx context.Context) error {
	const load = "SELECT sum(pg_prewarm(indexrelid)) * current_setting('block_size')::int FROM pg_stat_user_indexes"
	total := 0
	for _, url := range []string{s.east.Journal, s.west.Journal, s.east.DB, s.west.DB} {
		if err := fill.Execute(ctx, url, "CREATE EXTENSION pg_prewarm"); err != nil {
			return err
		}
		var bytes int
		if err := bench.Query(ctx, url, load, []any{&bytes}, nil); err != nil {
			return err
		}
		total += bytes
	}
	fmt.Printf("the indexes take %d MB, and the shared buffers have %d MB\n", total>>20, s.buffersMB())
	return nil
}
