// Package identity keeps a coordinator from using an etcd or a journal of another region or deployment.
//
// The journal has a random ID. The region's etcd records that ID with the region's name and the deployment's ID.
// Pairing takes three repeatable steps: assign the journal's ID, record it in etcd, and mark the journal as paired.
package identity

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"math/rand/v2"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockstep-tx/lockstep/coordinator/config"
	"github.com/lockstep-tx/lockstep/coordinator/store/etcdstore"
	"github.com/lockstep-tx/lockstep/region/format"
	"github.com/lockstep-tx/lockstep/region/journal"
	"github.com/lockstep-tx/lockstep/region/slot"
)

const key = etcdstore.Prefix + "identity"

// owner is the value of key.
type owner struct {
	Version    int    `json:"version"`
	Journal    int64  `json:"journal,string"`
	Region     string `json:"region"`
	Deployment string `json:"deployment,omitempty"`
}

// Stores are the stores that a coordinator is configured to use.
type Stores struct {
	Config *config.Config
	Etcd   clientv3.KV
	// Deployment is the arbiter's deployment ID, or empty for a single region.
	Deployment string
	// WitnessedJournal is the ID of the region's journal according to the arbiter, or 0. An empty etcd may be paired with that
	// journal, because package witness then refuses the etcd until the region is recovered.
	WitnessedJournal int64
	// Owns reports whether the region owns a slot. It is nil in a single-region deployment.
	Owns func(n int) bool
	// IsFailedOver asks the arbiter whether the region is out, and other regions have all of its slots and commits.
	// Empty journal databases then need no consent. It is nil without --survive region.
	IsFailedOver func(context.Context) (bool, error)
}

// state is the identity found in both stores.
type state struct {
	etcd     owner
	revision int64 // 0 if etcd has no identity
	journal  journal.Identity
}

// Check returns the error with which Bind would refuse the stores. It writes nothing.
func (s Stores) Check(ctx context.Context) error {
	found, err := s.read(ctx, func(ctx context.Context) (journal.Identity, error) {
		return journal.ReadIdentityOfAll(ctx, s.Config.JournalAddresses())
	})
	if err == nil {
		_, err = s.compare(found)
	}
	return err
}

// Bind verifies that the stores belong together and to this coordinator. It pairs stores that have no identity yet.
func (s Stores) Bind(ctx context.Context, j *journal.Journal, log *slog.Logger) error {
	for {
		found, err := s.read(ctx, j.Identity)
		if err != nil {
			return err
		}
		accepted, refusal := s.compare(found)
		if refusal != nil {
			if isReplaced, err := s.replacer().run(ctx, j, log); !isReplaced {
				return errors.Join(refusal, err)
			}
			s.IsFailedOver = nil // A second refusal is final.
			continue
		}
		if found.journal.Conflict != "" { // With a new ID, the replaced database is refused.
			found.journal.ID = 1 + rand.Int64N(math.MaxInt64)
		}
		if found.journal.ID == 0 {
			if err := j.InitIdentity(ctx, 1+rand.Int64N(math.MaxInt64)); err != nil {
				return err
			}
			continue
		}
		want := owner{format.Identity.Version, found.journal.ID, s.Config.Region, s.Deployment}
		if found.etcd == want && found.journal.Paired {
			return nil
		}
		if accepted != "" {
			log.Warn("rebinding etcd and the journal", "mismatch", accepted)
		}
		if err := s.put(ctx, want, found.revision); err == nil {
			return j.PairIdentity(ctx, want.Journal)
		} else if !errors.Is(err, errRace) {
			return err
		}
	}
}

// put stores the identity unless it has changed since a revision.
func (s Stores) put(ctx context.Context, o owner, revision int64) error {
	value, err := json.Marshal(o)
	if err != nil {
		return err
	}
	put, err := s.Etcd.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(key), "=", revision)).Then(clientv3.OpPut(key, string(value))).Commit()
	if err != nil {
		return fmt.Errorf("write the identity to etcd: %w", err)
	}
	if !put.Succeeded {
		return errRace
	}
	return nil
}

// read returns a consistent view of both stores, although another coordinator may be pairing them.
func (s Stores) read(ctx context.Context, journalIdentity func(context.Context) (journal.Identity, error)) (state, error) {
	for {
		before, err := journalIdentity(ctx)
		if err != nil {
			return state{}, err
		}
		found, err := s.readEtcd(ctx)
		if err != nil {
			return state{}, fmt.Errorf("read the identity in etcd: %w", err)
		}
		if found.journal, err = journalIdentity(ctx); err != nil || found.journal == before {
			return found, err
		}
	}
}

func (s Stores) readEtcd(ctx context.Context) (found state, err error) {
	got, err := s.Etcd.Get(ctx, key)
	if err != nil {
		return found, err
	}
	if len(got.Kvs) > 0 {
		found.revision = got.Kvs[0].ModRevision
		if err := refuseShard(got.Kvs[0].Value); err != nil {
			return found, err
		}
		if err = format.Identity.CheckJSON("key "+key, got.Kvs[0].Value); err == nil {
			err = json.Unmarshal(got.Kvs[0].Value, &found.etcd)
		}
		return found, err
	}
	// Older releases store no identity, but their running coordinators are listed as REGION-SUFFIX.
	const members = etcdstore.Prefix + "member/"
	if got, err = s.Etcd.Get(ctx, members, clientv3.WithPrefix(), clientv3.WithLimit(1)); err == nil && len(got.Kvs) > 0 {
		member := strings.TrimPrefix(string(got.Kvs[0].Key), members)
		found.etcd.Region = member[:max(0, strings.LastIndexByte(member, '-'))]
	}
	return found, err
}

// compare refuses a mismatch, or returns its description if it is accepted.
func (s Stores) compare(found state) (accepted string, err error) {
	c := s.Config
	// Both stores are in one locked directory, so no other coordinator can be using either.
	private := c.Embedded && c.JournalUrl == "" && len(c.JournalDatabases) == 0
	var mismatch string
	switch {
	case found.etcd.Deployment != "" && found.etcd.Deployment != s.Deployment:
		mismatch = fmt.Sprintf("the etcd keys belong to deployment %s, but --regions-file leads to %s", found.etcd.Deployment, cmp.Or(s.Deployment, "none"))
		private = false
	case found.etcd.Region != "" && found.etcd.Region != c.Region:
		mismatch = fmt.Sprintf("etcd belongs to region %q, not %q", found.etcd.Region, c.Region)
		private = private && found.etcd.Deployment == ""
	case found.journal.Conflict != "":
		mismatch = found.journal.Conflict
	case found.revision != 0 && found.etcd.Journal != found.journal.ID:
		mismatch = "etcd is paired with another journal"
	case found.revision == 0 && found.journal.Paired:
		mismatch = "the journal is paired with another etcd or --etcd-prefix"
		if found.journal.ID == s.WitnessedJournal {
			return mismatch, nil
		}
	default:
		return "", nil
	}
	if err := checkNewDatabases(c, found.journal, s.Owns); err != nil {
		return "", fmt.Errorf("%s; %w", mismatch, err)
	}
	// The code names this mismatch, so a flag left in the configuration does not turn the check off.
	code := fmt.Sprintf("%.4x", sha256.Sum256(fmt.Append(nil, mismatch, found.revision, cmp.Or(found.etcd.Journal, found.journal.ID))))
	if private || c.RebindStores == code {
		return mismatch, nil
	}
	return "", fmt.Errorf("%s; no transaction was read or changed. Check --region, --regions-file, --journal-url and --etcd-endpoints. "+
		"Deployments that share an etcd each need their own --etcd-prefix. If the change is intended, stop the region's other coordinators "+
		"and start once with --rebind-stores=%s", mismatch, code)
}

// checkNewDatabases refuses to replace any of several journal databases while the region has slots. Receipts would not cover the
// transactions that other regions have finished in them.
func checkNewDatabases(c *config.Config, found journal.Identity, owns func(n int) bool) error {
	if len(c.JournalDatabases) == 0 || found.Paired || owns == nil {
		return nil
	}
	for n := range slot.Count {
		if owns(n) {
			return errors.New("no transaction was read or changed. Check --journal-databases. To keep a journal's rows, use lockstep journal split. " +
				"To replace a lost database, first fail the region over; see docs/scaling.md")
		}
	}
	return nil
}

// Match returns the deployment that an etcd belongs to. It fails if the etcd has another region, journal or position.
func Match(ctx context.Context, etcd clientv3.KV, region string, id journal.Identity, cluster, clusters int) (deployment string, err error) {
	found, err := readOwner(ctx, etcd)
	switch {
	case err != nil:
		return "", err
	case found.Region != region:
		return "", fmt.Errorf("etcd belongs to region %q, not %q", found.Region, region)
	case found.Cluster != cluster || max(found.Clusters, 1) != clusters:
		return "", fmt.Errorf("etcd cluster %d of %d was created as number %d of %d; check --etcd-clusters", cluster, clusters, found.Cluster, max(found.Clusters, 1))
	case found.Journal != id.ID:
		return "", errors.New(cmp.Or(id.Conflict, fmt.Sprintf("the etcd of region %q is paired with another journal", region)))
	}
	return found.Deployment, nil
}

// readOwner reads the identity of a region's only etcd cluster, or of one of several.
func readOwner(ctx context.Context, etcd clientv3.KV) (found shardOwner, _ error) {
	got, err := etcd.Get(ctx, key)
	if err != nil {
		return found, fmt.Errorf("read the identity in etcd: %w", err)
	}
	if len(got.Kvs) == 0 {
		return found, fmt.Errorf("etcd has no key %s; check --etcd-prefix, and that a coordinator of this release has started on it", key)
	}
	if err = format.ShardIdentity.CheckJSON("key "+key, got.Kvs[0].Value); err == nil {
		err = json.Unmarshal(got.Kvs[0].Value, &found)
	}
	return found, err
}

// JournalOf returns the ID of the journal with which an etcd is paired.
func JournalOf(ctx context.Context, etcd clientv3.KV) (int64, error) {
	found, err := readOwner(ctx, etcd)
	return found.Journal, err
}

// Deployment returns the ID of the deployment that a region's etcd has joined, or "".
func Deployment(ctx context.Context, etcd clientv3.KV) (string, error) {
	got, err := etcd.Get(ctx, key)
	if err != nil || len(got.Kvs) == 0 {
		return "", err
	}
	var found owner
	err = json.Unmarshal(got.Kvs[0].Value, &found)
	return found.Deployment, err
}

// SetDeployment gives the etcd of a restored copy to that copy's deployment. No coordinator may be running on it.
func SetDeployment(ctx context.Context, etcd clientv3.KV, deployment string) error {
	found, err := readOwner(ctx, etcd)
	if err != nil {
		return err
	}
	found.Deployment = deployment
	var stored any = found
	if found.Clusters == 0 {
		stored = found.owner
	}
	value, err := json.Marshal(stored)
	if err == nil {
		_, err = etcd.Put(ctx, key, string(value))
	}
	return err
}
