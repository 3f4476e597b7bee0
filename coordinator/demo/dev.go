package demo

import (
	"context"

	"github.com/lockstep-tx/lockstep/coordinator/internal/dev"
)

// DevConfig configures Dev.
type DevConfig = dev.Config

// DevRequest is what AskDev asks for.
type DevRequest = dev.Request

// Dev runs lockstep dev until ctx ends.
func Dev(ctx context.Context, c DevConfig) error { return dev.Run(ctx, c) }

// AskDev sends a request to the lockstep dev that runs on a directory, and returns what it has done.
func AskDev(ctx context.Context, dir string, ask DevRequest) (string, error) {
	return dev.Ask(ctx, dir, ask)
}
