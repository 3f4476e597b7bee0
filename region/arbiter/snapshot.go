package arbiter

import (
	"context"
	"io"
)

// Snapshot streams an etcd snapshot of the whole cluster. The caller closes it.
func (a *Arbiter) Snapshot(ctx context.Context) (io.ReadCloser, error) { return a.cli.Snapshot(ctx) }
