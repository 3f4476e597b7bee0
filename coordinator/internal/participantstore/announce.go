package participantstore

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/coordinator/store/etcdstore"
	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// This file tells the holder of every slot of an entry's token, and learns what each of them knows.
//
// One coordinator of each region gets the token, and passes it on through etcd, so a list of addresses need not be complete.
// It stores the token before it reads the slots' holders. A coordinator that claims a slot later therefore finds it (witnessedStore.Claim).

const (
	// announcementPrefix has a key for each announcement in progress. Below that key, each coordinator that has heard it adds its id.
	announcementPrefix = etcdstore.Prefix + "participant-announcements/"
	// hearingTimeout is how long a region waits for its holders. It leaves time to answer within consultTimeout.
	hearingTimeout = consultTimeout / 2
	hearingPoll    = 10 * time.Millisecond
)

// unheard has the slots whose holder may not know a token, by region.
type unheard map[string][]int

// announce tells the regions that were reached. The result includes all slots of the others.
// complete means that every region has answered.
func (w *Witness) announce(ctx context.Context, consulted consultation, position storecheck.Position) (_ unheard, complete bool, _ error) {
	body, err := json.Marshal(position)
	if err != nil {
		return nil, false, err
	}
	ctx, cancel := context.WithTimeout(ctx, consultTimeout)
	defer cancel()
	missing, complete := consulted.silent(), consulted.complete
	var mu sync.Mutex
	var all sync.WaitGroup
	for region, address := range consulted.answeredAt {
		all.Go(func() {
			slots, answered := w.announceAt(ctx, address, body)
			mu.Lock()
			defer mu.Unlock()
			missing[region] = slots
			complete = complete && answered
		})
	}
	own := w.tellRegion(ctx, position).UnheardSlots
	all.Wait()
	missing[w.Region] = own
	return missing, complete, nil
}

func (w *Witness) announceAt(ctx context.Context, address string, body []byte) (unheardSlots []int, answered bool) {
	reports, err := w.learnFromPeer(ctx, http.MethodPost, address, body)
	switch {
	case err == nil && len(reports) == 1:
		return reports[0].UnheardSlots, true
	case adminclient.Rejected(err):
		w.Log.Warn("could not tell a coordinator that a participant has connected; coordinators need the operator role", "err", err)
	default:
		w.Log.Debug("could not tell a coordinator that a participant has connected", "err", err)
	}
	return slotRange(0, slot.Count-1), false
}

// hearing is a region's answer to an announcement.
type hearing struct {
	// UnheardSlots lists the slots whose holder may not know the position.
	UnheardSlots []int `json:"unheard_slots,omitempty"`
	// UnstoredSlots lists those among them whose next holder may not know it either.
	UnstoredSlots []int `json:"unstored_slots,omitempty"`
}

func (w *Witness) tellRegion(ctx context.Context, position storecheck.Position) (result hearing) {
	w.Entered(position)
	clusters := w.clusters()
	var mu sync.Mutex
	var all sync.WaitGroup
	for i, cluster := range clusters {
		all.Go(func() {
			first, last := slot.ShardRange(i, len(clusters))
			slots, err := w.tellCluster(ctx, cluster, first, last, position)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				w.Log.Warn("could not tell the coordinators of an etcd cluster that a participant has connected", "cluster", i, "err", err)
				slots = slotRange(first, last)
				result.UnstoredSlots = append(result.UnstoredSlots, slots...)
			}
			result.UnheardSlots = append(result.UnheardSlots, slots...)
		})
	}
	all.Wait()
	return result
}

func (w *Witness) tellCluster(ctx context.Context, cluster clientv3.KV, first, last int, position storecheck.Position) (unheardSlots []int, _ error) {
	if cluster == nil {
		return nil, errors.New("it is unavailable")
	}
	if !w.knows(position.ID) {
		return nil, errors.New("this coordinator has not read the database's registration yet")
	}
	if err := w.saveIn(ctx, cluster); err != nil {
		return nil, err
	}
	held, members, err := etcdstore.Holders(ctx, cluster, first, last)
	if err != nil {
		return nil, err
	}
	var running []string
	for holder := range held {
		switch member, announced := members[holder]; {
		case holder == w.Member(), announced && !member.WitnessesDatabases:
			delete(held, holder)
		case announced: // A holder without a lease may still commit, so its slots stay unheard until another one claims them.
			running = append(running, holder)
		}
	}
	if len(running) > 0 {
		heard, err := w.post(ctx, cluster, position, running)
		if err != nil {
			return nil, err
		}
		maps.DeleteFunc(held, func(holder string, _ []int) bool { return slices.Contains(heard, holder) })
	}
	// Each coordinator has stored what it knows before it confirmed, and a former holder did so with each result.
	if _, _, err := w.learnFrom(ctx, cluster); err != nil {
		return nil, err
	}
	return slices.Concat(slices.Collect(maps.Values(held))...), nil
}

// post returns the coordinators that have heard a position, once that includes all of awaited or after hearingTimeout.
func (w *Witness) post(ctx context.Context, cluster clientv3.KV, position storecheck.Position, awaited []string) (heard []string, err error) {
	value, err := json.Marshal(position)
	if err != nil {
		return nil, err
	}
	key := announcementPrefix + rand.Text()
	if _, err := cluster.Put(ctx, key, string(value)); err != nil {
		return nil, fmt.Errorf("write the announcement: %w", err)
	}
	for began := time.Now(); ; time.Sleep(hearingPoll) {
		got, err := cluster.Get(ctx, key+"/", clientv3.WithPrefix(), clientv3.WithKeysOnly())
		if err != nil {
			return nil, fmt.Errorf("read who has heard the announcement: %w", err)
		}
		heard = heard[:0]
		for _, kv := range got.Kvs {
			heard = append(heard, strings.TrimPrefix(string(kv.Key), key+"/"))
		}
		waiting := slices.ContainsFunc(awaited, func(member string) bool { return !slices.Contains(heard, member) })
		if !waiting || time.Since(began) > hearingTimeout {
			break
		}
	}
	if _, err := cluster.Delete(ctx, key, clientv3.WithPrefix()); err != nil {
		return nil, fmt.Errorf("delete the announcement: %w", err)
	}
	return heard, nil
}

// followAnnouncements runs until ctx ends. An announcement that it misses stays unheard, and is made again.
func (w *Witness) followAnnouncements(ctx context.Context) {
	for ctx.Err() == nil {
		for response := range w.Watcher.Watch(ctx, announcementPrefix, clientv3.WithPrefix(), clientv3.WithFilterDelete()) {
			for _, event := range response.Events {
				if err := w.hear(ctx, event.Kv); err != nil {
					w.Log.Warn("could not confirm that a participant has connected", "err", err)
				}
			}
		}
		delay.Wait(ctx, checkEvery)
	}
}

func (w *Witness) hear(ctx context.Context, announcement *mvccpb.KeyValue) error {
	key := string(announcement.Key)
	if isConfirmation := strings.Contains(strings.TrimPrefix(key, announcementPrefix), "/"); isConfirmation {
		return nil
	}
	var position storecheck.Position
	if err := json.Unmarshal(announcement.Value, &position); err != nil {
		return fmt.Errorf("decode %s: %w", key, err)
	}
	if !w.knows(position.ID) {
		return errors.New("this coordinator has not read the database's registration yet")
	}
	w.Entered(position)
	ctx, cancel := context.WithTimeout(ctx, hearingTimeout)
	defer cancel()
	if err := w.Save(ctx); err != nil {
		return err
	}
	stillAwaited := clientv3.Compare(clientv3.CreateRevision(key), ">", 0)
	_, err := w.Etcd.Txn(ctx).If(stillAwaited).Then(clientv3.OpPut(key+"/"+w.Member(), "")).Commit()
	return err
}

// Entered learns a position with a new token. The requests to that database that are in flight will be repeated.
func (w *Witness) Entered(position storecheck.Position) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if d := w.known[position.ID]; d != nil {
		d.entries++
		w.replace(storecheck.Position{}, position)
	}
}

// isOlderRelease reports whether an error is from a coordinator that is no witness.
func isOlderRelease(err error) bool { return adminclient.HasStatus(err, http.StatusNotFound) }

func slotRange(first, last int) (slots []int) {
	for n := first; n <= last; n++ {
		slots = append(slots, n)
	}
	return slots
}
