// Package etcdformat checks the version of an etcd key layout whose keys have the form /ROOT/VERSION/....
//
// It is separate from package format so that participants do not link the etcd client.
package etcdformat

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path"
	"strings"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockstep-tx/lockstep/region/format"
)

// Check returns an error if etcd has keys of a newer layout than prefix, which is /ROOT/VERSION/. It only reads.
// Keys under /ROOT/ that do not continue with a digit belong to no layout and are ignored.
//
// An etcd role that is restricted to prefix cannot see other layouts. Check then logs a warning and passes.
func Check(ctx context.Context, kv clientv3.KV, f format.Format, prefix string, log *slog.Logger) error {
	root := path.Dir(path.Clean(prefix)) + "/"
	// Two ranges that leave out prefix itself: etcd counts every key in a range, even with a limit.
	for _, keys := range [][2]string{
		{clientv3.GetPrefixRangeEnd(prefix), clientv3.GetPrefixRangeEnd(root + "9")},
		{root + "0", prefix},
	} {
		err := checkRange(ctx, kv, f, root, keys[0], keys[1])
		if errors.Is(err, rpctypes.ErrPermissionDenied) {
			log.Warn("the format version was not checked; grant this etcd user read access to the prefix", "store", f.Title, "prefix", root)
			return nil
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// checkRange checks the first key of each layout in [from, end).
func checkRange(ctx context.Context, kv clientv3.KV, f format.Format, root, from, end string) error {
	for from < end {
		got, err := kv.Get(ctx, from, clientv3.WithRange(end), clientv3.WithKeysOnly(), clientv3.WithLimit(1))
		if err != nil {
			return fmt.Errorf("read the format version of %s: %w", f.Title, err)
		}
		if len(got.Kvs) == 0 {
			return nil
		}
		version, _, _ := strings.Cut(strings.TrimPrefix(string(got.Kvs[0].Key), root), "/")
		layout := root + version + "/"
		if err := f.CheckText("keys under "+layout, version); err != nil {
			return err
		}
		from = clientv3.GetPrefixRangeEnd(layout)
	}
	return nil
}
