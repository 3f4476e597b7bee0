package identity

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockstep-tx/lockstep/coordinator/store/etcdstore"
	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/format"
	"github.com/lockstep-tx/lockstep/region/journal"
)

// This file accepts empty journal databases without an operator, in a region that --survive region has failed over.
// Such a region has no commit that the others lack, and takes no slot before its journal has caught up. Any coordinator can resume the steps:
//
//  1. The empty databases get nonces, which determine the journal's new ID.
//  2. Each etcd cluster records that ID. Only one list of databases can win cluster 0, and a coordinator on another list can then claim no slot.
//  3. The arbiter confirms the failover again, because the region may have rejoined on its old databases before step 2.
//  4. The databases take the ID. A replaced database that returns has the old one, and is refused.

// stoppedPoll is how often a replacement checks whether the region's other coordinators have stopped.
const stoppedPoll = 250 * time.Millisecond

var errCoordinatorsRun = errors.New("the empty journal database was not accepted, because other coordinators of the region are running; compare their journal URLs with this one's")

// replacer runs the steps on one etcd cluster or several.
type replacer struct {
	// old is the identity of an intact cluster.
	old          owner
	isFailedOver func(context.Context) (bool, error)
	clusters     []clientv3.KV
	read         func(ctx context.Context, i int) (shardOwner, error)
	// record returns errRace if the identity has changed since it was read.
	record func(ctx context.Context, i int, found *shardOwner, journalID int64) error
}

func (s Stores) replacer() replacer {
	pairedWith := func(id int64) owner { return owner{format.Identity.Version, id, s.Config.Region, s.Deployment} }
	return replacer{
		old: pairedWith(s.WitnessedJournal), isFailedOver: s.IsFailedOver, clusters: []clientv3.KV{s.Etcd},
		read: func(ctx context.Context, _ int) (shardOwner, error) {
			found, err := s.readEtcd(ctx)
			return shardOwner{owner: found.etcd, revision: found.revision}, err
		},
		record: func(ctx context.Context, _ int, found *shardOwner, id int64) error {
			return s.put(ctx, pairedWith(id), found.revision)
		},
	}
}

// replacer returns one that does nothing if a cluster is unreachable.
func (s Shards) replacer() replacer {
	if slices.Contains(s.Clusters, nil) {
		return replacer{}
	}
	r := replacer{old: s.owner(s.WitnessedJournal), isFailedOver: s.IsFailedOver, record: s.join}
	r.read = func(ctx context.Context, i int) (shardOwner, error) { return s.readCluster(ctx, s.Clusters[i], i) }
	for _, client := range s.Clusters {
		r.clusters = append(r.clusters, client)
	}
	return r
}

// run reports whether the stores are now paired. It returns false without an error if they need an operator or a failover.
func (r replacer) run(ctx context.Context, j *journal.Journal, log *slog.Logger) (bool, error) {
	if r.isFailedOver == nil || r.old.Journal == 0 {
		return false, nil
	}
	for {
		isReplaced, err := r.attempt(ctx, j)
		if isReplaced {
			log.Warn("empty databases have replaced lost ones in the journal; the region will be recovered from the others")
		}
		if !errors.Is(err, errRace) && !errors.Is(err, errCoordinatorsRun) {
			return isReplaced, err
		}
		if !delay.Wait(ctx, stoppedPoll) {
			return false, err
		}
	}
}

func (r replacer) attempt(ctx context.Context, j *journal.Journal) (_ bool, err error) {
	if isFailedOver, err := r.isFailedOver(ctx); !isFailedOver {
		return false, err
	}
	found := make([]shardOwner, len(r.clusters))
	for i := range found { // Before the journal, whose nonces must explain a new ID in etcd.
		if found[i], err = r.read(ctx, i); err != nil {
			return false, err
		}
	}
	next, err := j.FindReplacement(ctx, r.old.Journal)
	if next == nil || slices.ContainsFunc(found, func(o shardOwner) bool { return r.isOfOtherRegion(o.owner) || next.IsForeign(o.Journal) }) {
		return false, err
	}
	if found[0].Journal != next.ID() {
		if err := r.requireStopped(ctx); err != nil {
			return false, err
		}
	}
	if err := next.Prepare(ctx); err != nil {
		return false, err
	}
	for i := range found {
		if found[i].Journal == next.ID() {
			continue
		}
		if err := r.record(ctx, i, &found[i], next.ID()); err != nil {
			return false, err
		}
	}
	if isFailedOver, err := r.isFailedOver(ctx); !isFailedOver {
		return false, err
	}
	err = next.Complete(ctx)
	return err == nil, err
}

func (r replacer) isOfOtherRegion(o owner) bool {
	return o != owner{} && (o.Region != r.old.Region || o.Deployment != r.old.Deployment)
}

// requireStopped keeps one coordinator with a mistyped URL from displacing a journal that works. Safety does not depend on it.
func (r replacer) requireStopped(ctx context.Context) error {
	for i, etcd := range r.clusters {
		members, err := etcd.Get(ctx, etcdstore.Prefix+"member/", clientv3.WithPrefix(), clientv3.WithCountOnly())
		if err != nil {
			return fmt.Errorf("count the coordinators of etcd cluster %d: %w", i, err)
		}
		if members.Count > 0 {
			return errCoordinatorsRun
		}
	}
	return nil
}
