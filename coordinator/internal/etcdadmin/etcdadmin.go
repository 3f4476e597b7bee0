// Package etcdadmin probes and compacts an etcd cluster that other applications may share.
package etcdadmin

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"regexp"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockstep-tx/lockstep/coordinator/internal/tasks"
	"github.com/lockstep-tx/lockstep/region/delay"
)

// CheckWritable verifies quorum, free space and write permission under prefix. It changes no key.
func CheckWritable(ctx context.Context, kv clientv3.KV, prefix string) error {
	key := prefix + "probe"
	_, err := kv.Txn(ctx).If(clientv3.Compare(clientv3.Version(key), "<", 0)).Then(clientv3.OpPut(key, "")).Commit()
	return err
}

// lockstepKey matches the root of any Lockstep deployment's keys. They all tolerate compaction.
var lockstepKey = regexp.MustCompile(`^.*?/lockstep(-arbiter)?/1/`)

// WhyNotCompact returns the reason to leave compaction to etcd, or "" if Lockstep should compact.
// The mode is always, never or auto; empty means auto.
func WhyNotCompact(ctx context.Context, cli *clientv3.Client, mode string) (string, error) {
	switch mode {
	case "always":
		return "", nil
	case "never":
		return "compaction is set to never", nil
	}
	all := clientv3.NewKV(cli) // without the deployment's prefix
	for from := "\x00"; ; {
		got, err := all.Get(ctx, from, clientv3.WithFromKey(), clientv3.WithKeysOnly(), clientv3.WithLimit(1))
		if errors.Is(err, rpctypes.ErrPermissionDenied) {
			return "the etcd user is restricted to a prefix", nil
		}
		if err != nil || len(got.Kvs) == 0 {
			return "", err
		}
		root := lockstepKey.Find(got.Kvs[0].Key)
		if root == nil {
			return fmt.Sprintf("the cluster has another application's keys, such as %.80q", got.Kvs[0].Key), nil
		}
		from = clientv3.GetPrefixRangeEnd(string(root))
	}
}

// Compacted reports whether the history at a revision has been discarded.
func Compacted(ctx context.Context, kv clientv3.KV, prefix string, revision int64) (bool, error) {
	_, err := kv.Get(ctx, prefix+"probe", clientv3.WithRev(revision))
	if errors.Is(err, rpctypes.ErrCompacted) {
		return true, nil
	}
	return false, err
}

// CompactionFix is the advice for a cluster that is not compacted.
const CompactionFix = "run etcd with --auto-compaction-retention=5m, or set etcd-compaction (arbiter-compaction) to always and use the root role"

// historyLimit is the age of history that suggests that etcd's own compaction is off.
const historyLimit = 2 * time.Hour

// Compact discards history older than interval until ctx ends. Once WhyNotCompact gives a reason, it stops compacting
// and only warns if the history keeps growing.
func Compact(ctx context.Context, cli *clientv3.Client, prefix, mode string, interval time.Duration, log *slog.Logger) {
	c := compactor{cli: cli, prefix: prefix, mode: mode, log: log}
	for {
		pause := interval
		if c.leftToEtcd {
			pause = historyLimit
		}
		if !delay.Wait(ctx, pause) {
			return
		}
		err := c.step(ctx)
		tasks.RoundEnded(ctx, err)
		if err != nil && ctx.Err() == nil {
			log.Warn("etcd was not compacted", "err", err)
		}
	}
}

type compactor struct {
	cli          *clientv3.Client
	prefix, mode string
	log          *slog.Logger
	revision     int64 // at the previous step
	leftToEtcd   bool
}

func (c *compactor) step(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	got, err := c.cli.Get(ctx, c.prefix+"probe")
	if err != nil {
		return err
	}
	previous := c.revision
	c.revision = got.Header.Revision
	grown := previous > 0 && previous < c.revision
	if c.leftToEtcd {
		compacted, err := Compacted(ctx, c.cli, c.prefix, max(1, previous-1))
		if err == nil && grown && !compacted {
			c.log.Warn("etcd's history is not being compacted and will fill its quota", "older_than", historyLimit, "fix", CompactionFix)
		}
		return err
	}
	reason, err := WhyNotCompact(ctx, c.cli, c.mode)
	if err == nil && reason == "" && grown {
		switch _, err = c.cli.Compact(ctx, previous); {
		case errors.Is(err, rpctypes.ErrCompacted): // by another coordinator
			err = nil
		case errors.Is(err, rpctypes.ErrPermissionDenied):
			reason, err = "the etcd user lacks the root role", nil
		}
	}
	if reason != "" {
		c.leftToEtcd = true
		c.log.Warn("Lockstep does not compact this etcd; make sure that etcd does", "reason", reason, "fix", CompactionFix)
	}
	return err
}
