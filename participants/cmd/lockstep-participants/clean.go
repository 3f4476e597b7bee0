package main

import (
	"context"
	"log/slog"
	"os"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
)

// cleanBarriers deletes old barrier rows once an hour until ctx ends. Without coordinators it returns at once.
func cleanBarriers(ctx context.Context, coordinators []string, log *slog.Logger, barriers ...*barrier.Barrier) {
	if len(coordinators) == 0 {
		return
	}
	floors := barrier.FloorsFrom(coordinators, os.Getenv("LOCKSTEP_TOKEN"), nil)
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
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return
		}
	}
}
