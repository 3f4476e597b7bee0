package settings

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
)

// cacheAge is how long a process uses settings before it checks its region's database again.
const cacheAge = time.Second

// maxRefreshed bounds the documents that one query checks.
const maxRefreshed = 200

// inUseFor is how long a document is refreshed with the others after it was asked for. Under light load, it would otherwise
// have expired at nearly every use.
const inUseFor = 10 * time.Second

// editable is a document that operators replace at run time.
type editable interface {
	comparable
	version() *int64
	reason() *string
}

// cache holds parsed documents. It reads the local replica, so payments do not depend on the settings' home region.
type cache[T editable] struct {
	parse   func(text string) (T, error)
	mu      sync.Mutex
	entries map[string]cached[T]
	// used has the documents that were asked for within inUseFor, and when. One caller refreshes them for all.
	used       map[string]time.Time
	refreshing sync.Mutex
}

type cached[T editable] struct {
	value   T
	checked time.Time
}

// get returns nil if the document does not exist.
func (c *cache[T]) get(ctx context.Context, s *store.Store, id string) (none T, err error) {
	value, err := c.local(ctx, s, id)
	if err != nil || value != none {
		return value, err
	}
	return c.fetch(ctx, s, id) // It may not have been replicated yet. A new database cannot tell whether it is the home.
}

// local is get without a read in another region.
func (c *cache[T]) local(ctx context.Context, s *store.Store, id string) (T, error) {
	if value, fresh := c.lookUp(id, s.Now()); fresh {
		return value, nil
	}
	return c.refresh(ctx, s, id)
}

func (c *cache[T]) lookUp(id string, now time.Time) (value T, fresh bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	entry, known := c.entries[id]
	if _, used := c.used[id]; used || known && len(c.used) < maxRefreshed {
		c.used[id] = now
	}
	return entry.value, known && now.Sub(entry.checked).Abs() < cacheAge
}

// refresh reads a document locally. The same query renews the others in use that have not changed.
func (c *cache[T]) refresh(ctx context.Context, s *store.Store, id string) (none T, _ error) {
	c.refreshing.Lock()
	defer c.refreshing.Unlock()
	now := s.Now()
	old, fresh := c.lookUp(id, now)
	if fresh {
		return old, nil
	}
	c.mu.Lock()
	maps.DeleteFunc(c.used, func(_ string, at time.Time) bool { return now.Sub(at).Abs() > inUseFor })
	ids := slices.Collect(maps.Keys(c.used))
	if _, used := c.used[id]; !used {
		ids = append(ids, id)
	}
	c.mu.Unlock()
	found, err := s.LocalAll(ctx, ids)
	if err := cmp.Or(err, found[id].Err); err != nil {
		return none, err
	}
	c.mu.Lock()
	for id, reading := range found {
		if entry, known := c.entries[id]; known && reading.Err == nil && reading.State.Version <= *entry.value.version() {
			c.entries[id] = cached[T]{entry.value, now}
		}
	}
	c.mu.Unlock()
	if old != none && found[id].State.Version <= *old.version() {
		return old, nil
	}
	return c.adopt(s, id, found[id].State)
}

// fetch reads the document from its home.
func (c *cache[T]) fetch(ctx context.Context, s *store.Store, id string) (none T, err error) {
	accounts, err := s.Read(ctx, id)
	if err != nil {
		return none, err
	}
	return c.adopt(s, id, accounts[0])
}

func (c *cache[T]) adopt(s *store.Store, id string, a store.Account) (none T, err error) {
	if a.Version == 0 {
		return none, nil
	}
	value, err := c.parse(a.Data)
	if err != nil { // Not wrapped: it is no fault of the current request.
		return none, fmt.Errorf("this release cannot read version %d of %s; upgrade it or replace the document: %v", a.Version, id, err)
	}
	return c.keep(id, value, s.Now()), nil
}

// keep caches a value unless a newer one is cached, and returns the newer one.
func (c *cache[T]) keep(id string, value T, now time.Time) T {
	c.mu.Lock()
	defer c.mu.Unlock()
	if entry, known := c.entries[id]; known && *entry.value.version() > *value.version() {
		value = entry.value
	}
	if c.entries == nil {
		c.entries, c.used = map[string]cached[T]{}, map[string]time.Time{}
	}
	c.entries[id] = cached[T]{value, now}
	return value
}
