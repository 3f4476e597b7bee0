package unreplicated

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockstep-tx/lockstep/coordinator/clock"
	"github.com/lockstep-tx/lockstep/coordinator/internal/tasks"
	"github.com/lockstep-tx/lockstep/coordinator/store/etcdstore"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/format"
	"github.com/lockstep-tx/lockstep/region/journal"
	"github.com/lockstep-tx/lockstep/region/slot"
)

const (
	sampleEvery = time.Second
	// saveIdleEvery is how often the progress is saved while everything is replicated.
	saveIdleEvery = 10 * time.Second
	roundTimeout  = 5 * time.Second
)

// Deployment is the coordinator's view of the regions. Owners may be nil at first.
type Deployment interface {
	Deployment() arbiter.Deployment
	Owners() *slot.Map
}

// Tracker measures the slots of one etcd cluster. Set its fields, call Load, and then Run.
type Tracker struct {
	Region      string
	First, Last int
	Etcd        clientv3.KV
	Journal     *journal.Journal
	Arbiter     *arbiter.Arbiter
	View        Deployment
	Log         *slog.Logger

	// Only Load and Run's sampling use these.
	heads    [slot.Count]uint64
	revision int64
	pending  samples
	acks     map[int]map[int]uint64

	mu       sync.Mutex
	progress progress
	// behind means that some region lacks events.
	behind bool
	// seals were read after sealsOf, and show which regions were failed over.
	seals   map[int][]slot.Seal
	sealsOf *slot.Map
}

// Load reads the saved progress and takes the first sample, so that Age is right before the coordinator serves.
func (t *Tracker) Load(ctx context.Context) error {
	t.progress = progress{Version: format.Replication.Version, First: t.First, Last: t.Last, Since: time.Now().UnixMilli(), Until: map[string]int64{}}
	owners, err := t.Arbiter.Owners(ctx)
	if err != nil {
		return err
	}
	if _, _, err := t.mergeSaved(ctx); err != nil {
		return err
	}
	return errors.Join(t.readSeals(ctx, owners), t.sample(ctx, owners))
}

// Run measures until ctx ends. While a store fails, the progress stands still and the age grows.
func (t *Tracker) Run(ctx context.Context) {
	var loops sync.WaitGroup
	defer loops.Wait()
	every := func(what string, step func(context.Context, *slot.Map) error) {
		for {
			if !delay.Wait(ctx, clock.UntilTick(sampleEvery)) {
				return
			}
			round, cancel := context.WithTimeout(ctx, roundTimeout)
			if owners := t.View.Owners(); owners != nil {
				if err := step(round, owners); err != nil && ctx.Err() == nil { // The dependency monitors report the cause.
					t.Log.Debug("the progress of replication was not "+what, "err", err)
				}
			}
			cancel()
		}
	}
	var isMeasured atomic.Bool
	loops.Go(func() {
		every("measured", func(ctx context.Context, owners *slot.Map) error {
			err := t.sample(ctx, owners)
			isMeasured.Store(err == nil)
			return err
		})
	})
	var saved int64 // A silent arbiter must not delay the samples.
	every("saved", func(ctx context.Context, owners *slot.Map) error {
		err := errors.Join(t.readSeals(ctx, owners), t.save(ctx, &saved))
		if isMeasured.Swap(false) {
			tasks.RoundEnded(ctx, err)
		}
		return err
	})
}

// Age returns an upper bound for the age of the oldest event that no other live region has. It is 0 if there is no such region.
func (t *Tracker) Age(now time.Time) time.Duration {
	dep := t.View.Deployment()
	t.mu.Lock()
	defer t.mu.Unlock()
	owners := t.View.Owners()
	if owners == nil {
		owners = t.sealsOf
	}
	newest := int64(0)
	for _, peer := range dep.Members() {
		if peer != t.Region && !failedOver(dep.Index(peer), owners, t.seals) {
			newest = max(newest, t.progress.Since, t.progress.Until[peer])
		}
	}
	if newest == 0 {
		return 0
	}
	return max(0, now.Sub(time.UnixMilli(newest)))
}

func (t *Tracker) sample(ctx context.Context, owners *slot.Map) error {
	at := time.Now().UnixMilli() // before the read: every commit that was acknowledged by now is in the result
	changed, revision, err := etcdstore.Heads(ctx, t.Etcd, t.revision)
	if err != nil {
		return err
	}
	for n, head := range changed {
		t.heads[n] = head.Seq
	}
	heads := t.heads
	t.revision, t.pending = revision, t.pending.add(sample{at, &heads})

	dep := t.View.Deployment()
	if t.acks == nil || t.behind || len(changed) > 0 {
		if t.acks, err = t.Journal.Acknowledged(ctx, dep.Index(t.Region)); slot.UnlessPartial(err) != nil { // An unread slot counts as unreplicated.
			return err
		}
	}
	var owned []int
	for n := t.First; n <= t.Last; n++ {
		if owners[n].Region == t.Region {
			owned = append(owned, n)
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	passed := len(t.pending) - 1 // by every region
	for _, peer := range dep.Members() {
		if peer == t.Region {
			continue
		}
		i := t.pending.newestWithin(t.acks[dep.Index(peer)], owned)
		if passed = min(passed, i); i >= 0 {
			t.progress.Until[peer] = max(t.progress.Until[peer], t.pending[i].at)
		}
	}
	t.pending = slices.Delete(t.pending, 0, passed+1)
	t.behind = len(t.pending) > 0
	return nil
}

// readSeals reads the seals when the owners have changed and some region has no slot.
func (t *Tracker) readSeals(ctx context.Context, owners *slot.Map) (err error) {
	dep := t.View.Deployment()
	slotless := func(region string) bool {
		return !slices.ContainsFunc(owners[:], func(o slot.Owner) bool { return o.Region == region })
	}
	if owners == t.sealsOf {
		return nil
	}
	var seals map[int][]slot.Seal
	if slices.ContainsFunc(dep.Members(), slotless) {
		if seals, err = t.Arbiter.AllSeals(ctx); err != nil {
			return err
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.seals, t.sealsOf = seals, owners
	return nil
}

// mergeSaved adds what this and the cluster's other coordinators have saved. It returns the row and its content.
func (t *Tracker) mergeSaved(ctx context.Context) (row arbiter.Row, saved progress, err error) {
	if row, err = t.Arbiter.Get(ctx, table, fmt.Sprintf("%s/%d-%d", t.Region, t.First, t.Last)); err != nil || row.Rev == 0 {
		return row, saved, err
	}
	if saved, err = decode(row); err != nil {
		return row, saved, err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.progress.Since = min(t.progress.Since, saved.Since)
	for peer, until := range saved.Until {
		t.progress.Until[peer] = max(t.progress.Until[peer], until)
	}
	return row, saved, nil
}

// save writes the progress if it has risen after the time in last.
func (t *Tracker) save(ctx context.Context, last *int64) error {
	t.mu.Lock()
	newest, behind := slices.Max(append(slices.Collect(maps.Values(t.progress.Until)), t.progress.Since)), t.behind
	t.mu.Unlock()
	if newest == *last || !behind && newest-*last < saveIdleEvery.Milliseconds() {
		return nil
	}
	row, saved, err := t.mergeSaved(ctx)
	if err != nil {
		return err
	}
	t.mu.Lock()
	unchanged := row.Rev != 0 && maps.Equal(saved.Until, t.progress.Until)
	row.Value, err = json.Marshal(t.progress)
	t.mu.Unlock()
	if err == nil && !unchanged {
		_, err = t.Arbiter.Put(ctx, table, row)
	}
	if err == nil {
		*last = newest
	}
	return err
}
