package identity

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockstep-tx/lockstep/coordinator/config"
	"github.com/lockstep-tx/lockstep/coordinator/internal/witness"
	"github.com/lockstep-tx/lockstep/coordinator/store/etcdstore"
	"github.com/lockstep-tx/lockstep/region/format"
	"github.com/lockstep-tx/lockstep/region/journal"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// A region with several etcd clusters is paired in three repeatable steps:
//
//  1. Each cluster records its position and a random nonce. The position never changes afterwards.
//  2. The journal takes a hash of the nonces as its ID. Only one list of clusters can win this write.
//  3. Each cluster closes the slots of the others and records the journal's ID.
//
// After step 3, a cluster and the journal prove the assignment without the other clusters.

// ErrSharded means that an operation for a region with one etcd cluster found one of several.
var ErrSharded = errors.New("the region's slots are spread over several etcd clusters")

// shardOwner is the value of key in one of several clusters.
type shardOwner struct {
	owner
	Cluster  int    `json:"cluster"`
	Clusters int    `json:"clusters"`
	Nonce    string `json:"nonce"`
	// IsReplacement means that the cluster was empty when it took a lost one's place without an operator's consent.
	IsReplacement bool `json:"replacement,omitempty"`

	revision int64 // 0 if the cluster has no identity
}

// refuseShard returns ErrSharded if a stored identity is that of one of several clusters.
func refuseShard(value []byte) error {
	var o shardOwner
	if json.Unmarshal(value, &o) != nil || o.Clusters == 0 {
		return nil // The format check reports a damaged value.
	}
	return fmt.Errorf("%w, and this is cluster %d of %d; nothing was changed. List them all in --etcd-clusters; see docs/scaling.md", ErrSharded, o.Cluster, o.Clusters)
}

// Shards are the stores of a region with several etcd clusters.
type Shards struct {
	Config     *config.Config
	Deployment string
	// Clusters has a client for each cluster in order, or nil for a cluster that is unreachable.
	Clusters []*clientv3.Client
	// Owns reports whether the region owns a slot. It is nil in a single-region deployment.
	Owns func(n int) bool
	// WitnessedJournal is Stores.WitnessedJournal for this number of clusters.
	WitnessedJournal int64
	// IsFailedOver is Stores.IsFailedOver.
	IsFailedOver func(context.Context) (bool, error)
}

// Verify checks that a cluster has position i and is paired with the journal, and that the witnesses have admitted a replacement.
func (s Shards) Verify(ctx context.Context, kv clientv3.KV, i int, journalID int64) error {
	found, err := s.readCluster(ctx, kv, i)
	if err == nil && found.owner != s.owner(journalID) {
		err = fmt.Errorf("etcd cluster %d is empty or belongs to another journal, region or deployment", i)
	}
	if err != nil || !found.IsReplacement {
		return err
	}
	if _, own, err := s.Config.Shards(); err != nil || i == own { // Its own coordinator serves nothing before the admission.
		return err
	}
	isAdmitted, err := witness.HasAdmitted(ctx, kv)
	if err == nil && !isAdmitted { // A list would omit the lost cluster's transactions.
		err = fmt.Errorf("etcd cluster %d has lost its data, and awaits the failover of its slots and a coordinator", i)
	}
	return err
}

// Check returns the error with which Bind would refuse the stores. It writes nothing.
func (s Shards) Check(ctx context.Context) error {
	found, id, err := s.read(ctx, func(ctx context.Context) (journal.Identity, error) {
		return journal.ReadIdentityOfAll(ctx, s.Config.JournalAddresses())
	})
	if err == nil && !s.paired(found, id.ID) {
		_, err = s.compare(found, id)
	}
	return err
}

// Bind verifies the reachable clusters, or pairs all of them with the journal. It returns the journal's ID.
func (s Shards) Bind(ctx context.Context, j *journal.Journal, log *slog.Logger) (int64, error) {
	for {
		found, id, err := s.read(ctx, j.Identity)
		if err != nil || s.paired(found, id.ID) {
			return id.ID, err
		}
		if s.hasOnlyLostClusters(found, id.ID) {
			if err := s.replaceOwn(ctx, found, id.ID); !errors.Is(err, errRace) {
				return id.ID, err
			}
			continue
		}
		accepted, refusal := s.compare(found, id)
		if refusal != nil {
			if isReplaced, err := s.replacer().run(ctx, j, log); !isReplaced {
				return 0, errors.Join(refusal, err)
			}
			s.IsFailedOver = nil // A second refusal is final.
			continue
		}
		if accepted != "" {
			log.Warn("rebinding the etcd clusters and the journal", "mismatch", accepted)
		}
		if err := s.pair(ctx, j, found, accepted != ""); err != nil && !errors.Is(err, errRace) {
			return 0, err
		}
	}
}

func (s Shards) owner(journalID int64) owner {
	return owner{format.ShardIdentity.Version, journalID, s.Config.Region, s.Deployment}
}

// read returns the clusters' identities and the journal's, although another coordinator may be pairing them.
func (s Shards) read(ctx context.Context, journalIdentity func(context.Context) (journal.Identity, error)) ([]shardOwner, journal.Identity, error) {
	for {
		before, err := journalIdentity(ctx)
		if err != nil {
			return nil, before, err
		}
		found := make([]shardOwner, len(s.Clusters))
		for i, cli := range s.Clusters {
			if cli == nil {
				continue
			}
			if found[i], err = s.readCluster(ctx, cli, i); err != nil {
				return nil, before, err
			}
		}
		if after, err := journalIdentity(ctx); err != nil || after == before {
			return found, after, err
		}
	}
}

// readCluster refuses a cluster whose records would be orphaned at position i. --rebind-stores does not override this.
func (s Shards) readCluster(ctx context.Context, kv clientv3.KV, i int) (found shardOwner, err error) {
	got, err := kv.Txn(ctx).Then(clientv3.OpGet(key), clientv3.OpGet(etcdstore.Prefix+"slot/", clientv3.WithPrefix(), clientv3.WithLimit(1))).Commit()
	if err != nil {
		return found, fmt.Errorf("read the identity of etcd cluster %d: %w", i, err)
	}
	if kvs := got.Responses[0].GetResponseRange().GetKvs(); len(kvs) > 0 {
		found.revision = kvs[0].ModRevision
		if err = format.ShardIdentity.CheckJSON("key "+key, kvs[0].Value); err == nil {
			err = json.Unmarshal(kvs[0].Value, &found)
		}
	} else if len(got.Responses[1].GetResponseRange().GetKvs()) == 0 {
		return found, nil
	}
	switch {
	case err != nil:
		return found, fmt.Errorf("etcd cluster %d: %w", i, err)
	case found.Clusters == 0:
		return found, fmt.Errorf("etcd cluster %d has the data of a region with one cluster; nothing was changed. Use empty clusters or a new --etcd-prefix; see docs/scaling.md", i)
	case found.Cluster != i || found.Clusters != len(s.Clusters):
		return found, s.misplaced(i, found)
	}
	return found, nil
}

// misplaced is the error for a cluster that is listed at position i, but has recorded another position.
func (s Shards) misplaced(i int, found shardOwner) error {
	endpoints, _, err := s.Config.Shards()
	if err != nil {
		return err
	}
	advice := "Restore the original list"
	if found.Clusters == len(s.Clusters) {
		advice = "Check that the cluster is not listed twice under different names, and that the list has its original order"
	}
	return fmt.Errorf("--etcd-clusters lists %s as number %d of %d, but it was created as number %d of %d; no transaction was changed. %s; see docs/scaling.md",
		strings.Join(endpoints[i], ","), i, len(s.Clusters), found.Cluster, found.Clusters, advice)
}

// paired reports whether every reachable cluster has completed the pairing.
func (s Shards) paired(found []shardOwner, journalID int64) bool {
	for i, o := range found {
		if s.Clusters[i] != nil && o.owner != s.owner(journalID) {
			return false
		}
	}
	return journalID != 0
}

// compare refuses a pairing, or returns the description of a mismatch that --rebind-stores accepts.
func (s Shards) compare(found []shardOwner, id journal.Identity) (accepted string, err error) {
	journalID := id.ID
	if i := slices.Index(s.Clusters, nil); i >= 0 {
		return "", fmt.Errorf("the etcd clusters are not paired with this journal, and cluster %d is unreachable; nothing was changed. "+
			"Check --etcd-clusters and --journal-url. The first start requires every cluster", i)
	}
	mismatch := cmp.Or(id.Conflict, s.mismatch(found, journalID))
	if mismatch == "" {
		return "", nil
	}
	if err := checkNewDatabases(s.Config, id, s.Owns); err != nil {
		return "", fmt.Errorf("%s; %w", mismatch, err)
	}
	if err := s.checkReplaceable(found, journalID); err != nil {
		return "", fmt.Errorf("%s; nothing was changed. Check --etcd-clusters and --journal-url. %w; see docs/scaling.md", mismatch, err)
	}
	code := fmt.Sprintf("%.4x", sha256.Sum256(fmt.Append(nil, mismatch, journalID, found)))
	if s.Config.RebindStores == code {
		return mismatch, nil
	}
	return "", fmt.Errorf("%s; no transaction was read or changed. Check --etcd-clusters, --region, --regions-file and --journal-url. "+
		"If the change is intended, stop the region's other coordinators and start once with --rebind-stores=%s", mismatch, code)
}

func (s Shards) mismatch(found []shardOwner, journalID int64) string {
	for i, o := range found {
		switch {
		case o.Deployment != "" && o.Deployment != s.Deployment:
			return fmt.Sprintf("etcd cluster %d belongs to deployment %s", i, o.Deployment)
		case o.revision != 0 && o.Region != s.Config.Region:
			return fmt.Sprintf("etcd cluster %d belongs to region %q, not %q", i, o.Region, s.Config.Region)
		case o.revision == 0 && journalID != 0:
			return fmt.Sprintf("etcd cluster %d is empty, and the journal is paired with another etcd", i)
		case o.Journal != 0 && o.Journal != journalID && journalID != idOf(found):
			return fmt.Sprintf("etcd cluster %d is paired with another journal", i)
		}
	}
	if journalID != 0 && journalID != idOf(found) {
		return "the journal is paired with other etcd clusters"
	}
	return ""
}

// checkReplaceable refuses new clusters for slots that are in use. A single region cannot move its slots away, so it
// may replace a lost cluster, but not all of them.
func (s Shards) checkReplaceable(found []shardOwner, journalID int64) error {
	foreign := func(o shardOwner) bool { return o.Journal != journalID }
	switch {
	case journalID == 0 || !slices.ContainsFunc(found, func(o shardOwner) bool { return o.Journal == 0 }):
		return nil
	case s.Owns == nil && !slices.ContainsFunc(found, func(o shardOwner) bool { return !foreign(o) }):
		return errors.New("a single-region deployment cannot change its number of etcd clusters")
	case s.Owns == nil:
		return nil
	}
	for n := range slot.Count {
		if i := slot.ShardOf(n, len(found)); foreign(found[i]) && s.Owns(n) {
			first, last := slot.ShardRange(i, len(found))
			return fmt.Errorf("to use a new cluster %d, first move slots %d-%d to another region", i, first, last)
		}
	}
	return nil
}

// idOf derives the journal's ID, a positive number, from the clusters' nonces.
func idOf(found []shardOwner) int64 {
	h := sha256.New()
	for _, o := range found {
		h.Write([]byte(o.Nonce + "\n"))
	}
	return int64(binary.BigEndian.Uint64(h.Sum(nil))>>1) | 1
}

var errRace = errors.New("another coordinator is pairing the stores")

// pair runs the three steps. A rebind renews the nonces, so that the replaced stores no longer match the journal's ID.
func (s Shards) pair(ctx context.Context, j *journal.Journal, found []shardOwner, rebind bool) error {
	for i, o := range found {
		if o.revision == 0 || rebind {
			found[i] = shardOwner{s.owner(o.Journal), i, len(found), rand.Text(), false, o.revision}
			if err := s.put(ctx, &found[i]); err != nil {
				return err
			}
		}
	}
	id := idOf(found)
	if !rebind {
		if err := j.InitIdentity(ctx, id); err != nil {
			return err
		}
		if won, err := j.Identity(ctx); err != nil {
			return err
		} else if won.ID != id {
			return errRace
		}
	}
	if err := j.PairIdentity(ctx, id); err != nil {
		return err
	}
	for i := range found {
		if err := s.complete(ctx, &found[i], id); err != nil {
			return err
		}
	}
	return nil
}

// complete is step 3 for one cluster.
func (s Shards) complete(ctx context.Context, o *shardOwner, journalID int64) error {
	if err := CloseOtherSlots(ctx, s.Clusters[o.Cluster], o.Cluster, o.Clusters); err != nil {
		return err
	}
	o.owner = s.owner(journalID)
	return s.put(ctx, o)
}

// CloseOtherSlots permanently closes, in one cluster, the slots of the others.
func CloseOtherSlots(ctx context.Context, client *clientv3.Client, cluster, clusters int) error {
	var others []int
	for n := range slot.Count {
		if slot.ShardOf(n, clusters) != cluster {
			others = append(others, n)
		}
	}
	if err := etcdstore.New(client, nil).Exclude(ctx, others); err != nil {
		return fmt.Errorf("etcd cluster %d: %w", cluster, err)
	}
	return nil
}

// hasOnlyLostClusters reports whether the journal is the region's own, and every cluster is paired with it, empty or unreachable.
func (s Shards) hasOnlyLostClusters(found []shardOwner, journalID int64) bool {
	isForeign := func(o shardOwner) bool {
		return o.revision != 0 && o.owner != s.owner(journalID) && o.owner != s.owner(0)
	}
	return journalID != 0 && journalID == s.WitnessedJournal && !slices.ContainsFunc(found, isForeign)
}

// replaceOwn pairs this coordinator's cluster if it is empty. Package witness refuses that cluster while the region owns its slots.
// No witness would check another empty cluster, so that counts as down until its own coordinator starts.
func (s Shards) replaceOwn(ctx context.Context, found []shardOwner, journalID int64) error {
	_, own, err := s.Config.Shards()
	if err != nil || found[own].Journal == journalID {
		return err
	}
	return s.join(ctx, own, &found[own], journalID)
}

// join pairs cluster i, which may be empty, with a journal that already has its ID.
func (s Shards) join(ctx context.Context, i int, o *shardOwner, journalID int64) error {
	if o.revision == 0 {
		*o = shardOwner{s.owner(0), i, len(s.Clusters), rand.Text(), true, 0}
		if err := s.put(ctx, o); err != nil {
			return err
		}
	}
	if o.Journal != 0 { // The old journal's ID must no longer be the hash of the nonces, or it could pair them again.
		o.Nonce = rand.Text()
	}
	return s.complete(ctx, o, journalID)
}

// put stores an identity unless it has changed since it was read.
func (s Shards) put(ctx context.Context, o *shardOwner) error {
	value, err := json.Marshal(o)
	if err != nil {
		return err
	}
	put, err := s.Clusters[o.Cluster].Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(key), "=", o.revision)).Then(clientv3.OpPut(key, string(value))).Commit()
	if err != nil {
		return fmt.Errorf("write the identity to etcd cluster %d: %w", o.Cluster, err)
	}
	if !put.Succeeded {
		return errRace
	}
	o.revision = put.Header.Revision
	return nil
}
