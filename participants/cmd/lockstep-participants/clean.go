package main

import (
	"context"
	"log/slog"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/region/delay"
)

// cleanBarriers deletes old barrier rows once an hour until ctx ends. Without coordinators it returns at once.
func cleanBarriers(ctx context.Context, upstream *coordinatorFlags, coordinators []string, log *slog.Logger, barriers ...*barrier.Barrier) {
	if len(coordinators) == 0 {
		return
	}
	floors := func(ctx context.Context) (map[int]int64, error) { return upstream.floors(ctx, coordinators) }
	for {
		pause := time.Hour
		for _, b := range barriers {
			if done, err := b.Clean(ctx, barrier.CleanOptions{Floors: floors}); err != nil && ctx.Err() == nil {
				log.Warn("barrier rows were not cleaned; retrying in a minute", "err", err)
				pause = time.Minute
			} else if done.Timed+done.Untimed > 0 {
				log.Info("barrier rows cleaned", "timed", done.Timed, "untimed", done.Untimed, "floors", done.Raised)
			}
		}
		if !delay.Wait(ctx, pause) {
			return
		}
	}
}
