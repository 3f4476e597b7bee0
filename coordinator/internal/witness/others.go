package witness

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/store/etcdstore"
	"github.com/lockstep-tx/lockstep/region/journal"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// Path is the admin route at which a serving coordinator returns its Serving. The parameter probe is optional.
const Path = "/v1/region/stores"

const (
	probeKey = etcdstore.Prefix + "witness-probe/"
	// askTimeout is how long a start waits for a witness other than the arbiter.
	askTimeout = 2 * time.Second
)

// Serving describes the etcd on which a coordinator serves.
type Serving struct {
	Deployment string `json:"deployment"`
	Region     string `json:"region"`
	Cluster    int    `json:"cluster"`
	// HasProbe means that this etcd has the probe that the caller wrote to its own.
	HasProbe bool `json:"has_probe"`
}

// Others are the witnesses besides the arbiter.
type Others interface {
	// Coordinators returns the responses of the region's serving coordinators to a probe, by address.
	Coordinators(ctx context.Context, probe string) map[string]Serving
	// Peers lists the other regions.
	Peers() []string
	// Received returns the last event that a region's journal has of each of this region's chains, by slot.
	Received(ctx context.Context, region string) (map[int]record.Head, error)
	// EpochOf returns the epoch of one such event, or 0 if the region no longer has it.
	EpochOf(ctx context.Context, region string, n int, seq uint64) (slot.Epoch, error)
}

// HasProbe reports whether this coordinator's etcd has another coordinator's probe.
func (g *Guard) HasProbe(ctx context.Context, probe string) (bool, error) {
	got, err := g.Etcd.Get(ctx, probeKey+probe)
	if err != nil {
		return false, fmt.Errorf("read the probe in etcd: %w", err)
	}
	return len(got.Kvs) > 0, nil
}

// askOthers runs before the first turn, so that refused stores never take the turn from the right ones.
func (g *Guard) askOthers(ctx context.Context) error {
	var duplicate error
	var asking sync.WaitGroup
	asking.Go(func() { duplicate = g.findDuplicate(ctx) })
	err := g.compareRegions(ctx)
	asking.Wait()
	return errors.Join(duplicate, err)
}

// findDuplicate refuses an etcd that the region's serving coordinators do not share. The turn alone cannot tell a fresh copy from its original.
func (g *Guard) findDuplicate(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, roundTimeout)
	defer cancel()
	probe := rand.Text()
	if _, err := g.Etcd.Put(ctx, probeKey+probe, ""); errors.Is(err, rpctypes.ErrNoSpace) {
		return nil // A full etcd acknowledges nothing.
	} else if err != nil {
		return fmt.Errorf("write a probe to etcd: %w", err)
	}
	askCtx, cancelAsk := context.WithTimeout(ctx, askTimeout)
	defer cancelAsk()
	serving := g.Others.Coordinators(askCtx, probe)
	if _, err := g.Etcd.Delete(ctx, probeKey+probe); err != nil {
		return fmt.Errorf("delete the probe in etcd: %w", err)
	}
	for _, address := range slices.Sorted(maps.Keys(serving)) {
		if other := serving[address]; other.Cluster == g.Cluster && !other.HasProbe {
			return g.mark(ctx, "its etcd is a duplicate: the coordinator at "+address+" served the region on another one")
		}
	}
	return nil
}

// compareRegions compares the stores with the journal of each region that has not been compared yet and answers now.
func (g *Guard) compareRegions(ctx context.Context) error {
	received := g.askRegions(ctx)
	if len(received) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, roundTimeout)
	defer cancel()
	// In this order, an event that a region has received is either in etcd or after a seal that is read later.
	heads, _, err := etcdstore.Heads(ctx, g.Etcd, 0)
	if err != nil {
		return err
	}
	owners, err := g.Arbiter.Owners(ctx)
	if err != nil {
		return err
	}
	seals, err := g.Arbiter.AllSeals(ctx)
	if err != nil {
		return err
	}
	first, last := g.slots()
	for region, theirs := range received {
		isComplete := true
		for n := first; n <= last; n++ {
			if owners[n].Region != g.Region {
				continue
			}
			cause, err := g.compareChain(ctx, chain{slot: n, own: heads[n], received: theirs[n], region: region, seal: g.lastSeal(seals[n])})
			if err != nil && g.Journal.CheckSlot(n) != nil { // Keep repeats the comparison, as with a region that does not answer.
				isComplete = false
			} else if err != nil {
				return err
			}
			if cause != "" {
				return g.mark(ctx, cause)
			}
		}
		if g.compared == nil {
			g.compared = map[string]bool{}
		}
		g.compared[region] = isComplete
	}
	return nil
}

func (g *Guard) askRegions(ctx context.Context) map[string]map[int]record.Head {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	received := map[string]map[int]record.Head{}
	var mu sync.Mutex
	var all sync.WaitGroup
	for _, region := range g.Others.Peers() {
		if g.compared[region] {
			continue
		}
		all.Go(func() {
			heads, err := g.Others.Received(ctx, region)
			if err != nil {
				g.Log.Debug("the stores will be compared with a region later", "region", region, "err", err)
				return
			}
			mu.Lock()
			defer mu.Unlock()
			received[region] = heads
		})
	}
	all.Wait()
	return received
}

// lastSeal returns the seal of this region's latest ended epoch among a slot's seals, or the zero seal.
func (g *Guard) lastSeal(seals []slot.Seal) (last slot.Seal) {
	for _, seal := range seals {
		if seal.Epoch.Region() == g.Index {
			last = seal
		}
	}
	return last
}

// chain is one of the region's chains, with the last event of it that another region has received.
type chain struct {
	slot          int
	own, received record.Head
	region        string
	seal          slot.Seal
}

// compareChain returns why the received event contradicts the stores, or "".
func (g *Guard) compareChain(ctx context.Context, c chain) (cause string, err error) {
	if c.received.Seq <= c.seal.Seq { // New stores continue after the seal, and need not have the events before it.
		return "", nil
	}
	own := c.own
	if own.Seq > c.received.Seq {
		events, err := g.Journal.EventsAfter(ctx, g.Index, c.slot, c.received.Seq-1, 1)
		if errors.Is(err, journal.ErrTrimmed) || err == nil && len(events) == 0 { // A missing row is no evidence of a fork.
			return "", nil
		} else if err != nil {
			return "", err
		}
		own = events[0].Head
	}
	if own == c.received {
		return "", nil
	}
	if c.seal.Forced { // The other region may not have removed the events that the failover made void.
		epoch, err := g.Others.EpochOf(ctx, c.region, c.slot, c.received.Seq)
		if err != nil || epoch <= c.seal.Epoch {
			return "", err
		}
	}
	if own.Seq < c.received.Seq {
		return fmt.Sprintf("its etcd is empty or older than what the region has acknowledged: %s has event %d of slot %d, and the etcd ends at %d", c.region, c.received.Seq, c.slot, own.Seq), nil
	}
	return fmt.Sprintf("its history has forked: %s has another event %d of slot %d", c.region, c.received.Seq, c.slot), nil
}
