package topics

import (
	"bytes"
	"context"
	"errors"
	"time"

	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/format"
)

const (
	retryEvery   = 2 * time.Second
	roundTimeout = time.Minute
	// waitingMax limits the names in a region's waiting row.
	waitingMax = 1000
)

// Run imports the region's topics as soon as it may. It then watches the imports, to repeat its own after a restore of the arbiter.
// It returns at once in a region that has never had --survive region.
func (k *KV) Run(ctx context.Context) {
	k.retry(ctx, k.decide)
	if !k.isMarked.Load() {
		return
	}
	k.cfg.Arbiter.Watch(ctx, importTable, func() {
		k.retry(ctx, func(ctx context.Context) (bool, error) {
			if err := k.importOnce(ctx); err != nil {
				return false, err
			}
			return true, k.table.collapseAll(ctx) // The last importer may have stopped before this step.
		})
	})
}

// retry repeats a step until it is done without an error, or ctx ends.
func (k *KV) retry(ctx context.Context, step func(context.Context) (isDone bool, _ error)) {
	for reported := ""; ; {
		round, cancel := context.WithTimeout(ctx, roundTimeout)
		isDone, err := step(round)
		cancel()
		if err != nil && ctx.Err() == nil && err.Error() != reported {
			reported = err.Error()
			k.cfg.Log.Warn("could not check or import the region's DTM topics; retrying", "err", err)
		}
		if isDone && err == nil || !delay.Wait(ctx, retryEvery) {
			return
		}
	}
}

// decide sets the marker if the topics belong in the arbiter, and reports whether their place is final.
func (k *KV) decide(ctx context.Context) (isFinal bool, _ error) {
	if isMarked, err := k.hasMarker(ctx); isMarked || err != nil {
		return isMarked, err
	}
	state, err := k.table.imports(ctx)
	switch {
	case err != nil:
		return false, err
	case state.has(k.cfg.Region): // The region's etcd was replaced after its import.
		return true, k.mark(ctx)
	case !k.cfg.Survive:
		return true, nil
	}
	obstacle, err := k.tryMark(ctx)
	if err != nil || obstacle == "" {
		return true, err
	}
	return false, k.reportWaiting(ctx, obstacle)
}

// reportWaiting lets status name the topics that the region's loss would lose.
func (k *KV) reportWaiting(ctx context.Context, why string) error {
	key := waitingPrefix + k.cfg.Region
	stored, readErr := k.cfg.Arbiter.Get(ctx, importTable, key)
	local, scanErr := k.localTopics(ctx)
	if err := errors.Join(readErr, scanErr); err != nil {
		return err
	}
	report := waiting{Version: format.Topics.Version, Why: why}
	for _, p := range local {
		urls, err := parseURLs([]byte(p.Value))
		if err != nil {
			return err
		}
		if len(urls) > 0 && len(report.Topics) < waitingMax {
			report.Topics = append(report.Topics, p.Key)
		}
	}
	next, err := encode(importTable, key, stored.Rev, report)
	hasNoNews := bytes.Equal(next.Value, stored.Value) || stored.Rev == 0 && len(report.Topics) == 0
	if err == nil && !hasNoNews {
		_, err = k.cfg.Arbiter.PutAll(ctx, next)
	}
	return err
}
