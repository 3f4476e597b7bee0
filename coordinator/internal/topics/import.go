package topics

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/region/arbiter"
)

// The marker is a row of the local KV that ends the use of the local topics. Its value is the region that they belong to.
const (
	markerCategory = "lockstep-topics"
	markerKey      = "moved"
)

// NeedsFormat is a reason in RegionalTopic.Awaits. It is stored.
const NeedsFormat = "the deployment has an older record format"

const scanPage = 100

func (k *KV) hasMarker(ctx context.Context) (bool, error) {
	if k.isMarked.Load() {
		return true, nil
	}
	_, found, err := k.cfg.Local.Find(ctx, markerCategory, markerKey)
	if found {
		k.isMarked.Store(true)
	}
	return found, err
}

func (k *KV) mark(ctx context.Context) error {
	err := k.cfg.Local.Set(ctx, engine.KVPair{Cat: markerCategory, Key: markerKey, Value: k.cfg.Region})
	if err != nil && !errors.Is(err, engine.ErrConflict) {
		return fmt.Errorf("mark the region's topics as moved: %w", err)
	}
	k.isMarked.Store(true)
	return nil
}

// tryMark sets the marker, or returns the reason why the topics must stay in the region.
func (k *KV) tryMark(ctx context.Context) (obstacle string, _ error) {
	dep, err := k.cfg.Arbiter.Deployment(ctx)
	switch {
	case err != nil:
		return "", err
	case dep.RecordFormat < record.OpenFormat:
		return NeedsFormat, nil
	case k.cfg.HasOlderPeer():
		return "one of its coordinators needs an upgrade", nil
	}
	local, err := k.localTopics(ctx)
	if err != nil {
		return "", err
	}
	if at := slices.IndexFunc(local, isTooLarge); at >= 0 {
		return fmt.Sprintf("its topic %.100q exceeds %d KiB; remove subscribers", local[at].Key, maxBytes>>10), nil
	}
	return "", k.mark(ctx)
}

func (k *KV) localTopics(ctx context.Context) (all []engine.KVPair, _ error) {
	for after := ""; ; after = all[len(all)-1].Key {
		page, err := k.cfg.Local.Scan(ctx, category, after, scanPage)
		if all = append(all, page...); err != nil || len(page) < scanPage {
			return all, err
		}
	}
}

// ownLists returns the lists that the region brings, by topic.
func (k *KV) ownLists(ctx context.Context) (map[string]list, error) {
	marker, found, err := k.cfg.Local.Find(ctx, markerCategory, markerKey)
	if err != nil {
		return nil, err
	}
	if isSeeded := found && marker.Value != k.cfg.Region; isSeeded {
		return k.regionalListsOf(ctx, marker.Value)
	}
	local, err := k.localTopics(ctx)
	if err != nil {
		return nil, err
	}
	lists := map[string]list{}
	for _, p := range local {
		if lists[p.Key], err = newList(p); err != nil {
			return nil, fmt.Errorf("topic %q: %w", p.Key, err)
		}
	}
	return lists, nil
}

// regionalListsOf replaces the outdated topics that a seed has copied from another region's backup.
func (k *KV) regionalListsOf(ctx context.Context, source string) (map[string]list, error) {
	rows, err := k.table.rows(ctx)
	lists := map[string]list{}
	for _, r := range rows {
		if l, overrides := r.Regional[source]; overrides {
			lists[r.name] = l
		}
	}
	return lists, err
}

// importOnce copies the region's topics to the arbiter, unless they are there. The marker must be set.
func (k *KV) importOnce(ctx context.Context) error {
	select {
	case k.importing <- struct{}{}:
		defer func() { <-k.importing }()
	case <-ctx.Done():
		return fmt.Errorf("wait for the import of the region's topics: %w", ctx.Err())
	}
	for {
		state, err := k.table.imports(ctx)
		if err != nil || state.has(k.cfg.Region) {
			return err
		}
		switch err := k.importUnder(ctx, state); {
		case err == nil:
			return k.table.collapseAll(ctx)
		case !errors.Is(err, arbiter.ErrChanged):
			return fmt.Errorf("import the region's topics: %w", err)
		}
	}
}

// importUnder writes only while the imports are unchanged. A slow importer would otherwise undo the changes that followed a faster one.
func (k *KV) importUnder(ctx context.Context, state imports) error {
	lists, err := k.ownLists(ctx)
	if err != nil {
		return err
	}
	state.Regions = append(state.Regions, k.cfg.Region)
	done, err := encode(importTable, importsKey, state.rev, state)
	if err != nil {
		return err
	}
	for name, l := range lists {
		if err := k.importTopic(ctx, name, l, done); err != nil {
			return fmt.Errorf("topic %q: %w", name, err)
		}
	}
	if _, err := k.cfg.Arbiter.PutAll(ctx, done); err != nil {
		return err
	}
	k.cfg.Log.Info("the region's DTM topics are now in the arbiter", "topics", len(lists))
	return nil
}

func (k *KV) importTopic(ctx context.Context, name string, l list, guard arbiter.In) error {
	r, _, err := k.table.read(ctx, name)
	if err != nil || !r.adopt(k.cfg.Region, l) {
		return err
	}
	stored, err := encode(topicTable, r.name, r.rev, r)
	if err == nil {
		_, err = k.cfg.Arbiter.PutUnder(ctx, []arbiter.In{stored}, guard)
	}
	return err
}
