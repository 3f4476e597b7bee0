package backup

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"

	"go.etcd.io/etcd/etcdutl/v3/snapshot"
	"go.uber.org/zap"

	"github.com/lockstep-tx/lockstep/region/format"
)

// revisionBump keeps revisions rising across a restore, so that running coordinators read everything again.
const revisionBump = 1_000_000_000

// Member is one member of the restored arbiter.
type Member struct {
	Name, DataDir string
	// Cluster lists every member's peer address as NAME=HOST:PORT.
	Cluster []string
	TLS     bool
	// CopyName makes it the arbiter of a separate deployment.
	CopyName string
}

// RestoreArbiter writes one member's data directory. With dryRun it only checks the member and its directory.
func (l *Local) RestoreArbiter(ctx context.Context, m Member, dryRun bool) error {
	scheme := "http://"
	if m.TLS {
		scheme = "https://"
	}
	var cluster, own []string
	for _, member := range m.Cluster {
		name, address, ok := strings.Cut(member, "=")
		if !ok {
			return fmt.Errorf("--cluster: %q is not NAME=HOST:PORT", member)
		}
		if cluster = append(cluster, name+"="+scheme+address); name == m.Name {
			own = append(own, scheme+address)
		}
	}
	if len(own) != 1 {
		return fmt.Errorf("--cluster must list the member %q once", m.Name)
	}
	if err := requireEmptyDir(m.DataDir); err != nil {
		return fmt.Errorf("%w; nothing was changed", err)
	}
	if dryRun {
		return nil
	}
	if err := l.confineSnapshot(ctx, m.CopyName); err != nil {
		return fmt.Errorf("mark the snapshot as restored: %w; nothing was changed", err)
	}
	if err := format.ArbiterDir.PrepareDir(m.DataDir); err != nil {
		return err
	}
	// The token gives each backup its own cluster ID. A surviving member, or one from another backup or with other marks, cannot join.
	return snapshot.NewV3(zap.NewNop()).Restore(snapshot.RestoreConfig{
		SnapshotPath: l.path(snapshotName), Name: m.Name, OutputDataDir: filepath.Join(m.DataDir, "arbiter"), PeerURLs: own,
		InitialCluster: strings.Join(cluster, ","), InitialClusterToken: fmt.Sprint("lockstep-arbiter-", l.Started.UnixNano(), "-confined-", m.CopyName),
		RevisionBump: revisionBump, MarkCompacted: true, SkipHashCheck: true, // Fetch has checked it.
	})
}
