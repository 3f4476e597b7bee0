package backup

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/namespace"
	"go.etcd.io/etcd/etcdutl/v3/snapshot"
	"go.etcd.io/etcd/server/v3/storage/schema"
	"go.uber.org/zap"

	"github.com/lockstep-tx/lockstep/coordinator/store/etcdstore"
)

// SnapshotPath is the admin route that streams a snapshot of an embedded etcd, which has no client address.
const SnapshotPath = "/v1/backup/etcd"

// Snapshot opens a stream of an etcd snapshot.
type Snapshot func(context.Context) (io.ReadCloser, error)

func (l *Local) addSnapshot(ctx context.Context, name string, open Snapshot) error {
	in, err := open(ctx)
	if err == nil {
		err = errors.Join(createFile(l.path(name), copyFrom(in)), in.Close())
	}
	if err == nil {
		err = checkSnapshot(l.path(name))
	}
	if err != nil {
		return fmt.Errorf("take the etcd snapshot: %w", err)
	}
	l.Files = append(l.Files, File{Name: name, Engine: etcdEngine})
	return nil
}

// checkSnapshot verifies the hash that etcd appends to a snapshot.
func checkSnapshot(path string) error {
	return withFile(path, func(f *os.File) error {
		info, err := f.Stat()
		if err != nil {
			return err
		}
		want, err := readTail(f, sha256.Size)
		if err != nil {
			return err
		}
		_, got, err := copyHashed(io.Discard, io.LimitReader(f, info.Size()-sha256.Size))
		if err == nil && got != hex.EncodeToString(want) {
			return fmt.Errorf("%w: the etcd snapshot fails its own checksum", ErrDamaged)
		}
		return err
	})
}

// withSnapshot runs a private etcd on the snapshot, to read the region's keys.
func (l *Local) withSnapshot(ctx context.Context, name string, use func(clientv3.KV) error) error {
	const peer = "http://127.0.0.1:2380" // only recorded; the member does not listen
	dir, err := os.MkdirTemp(l.dir, "etcd-")
	if err != nil {
		return err
	}
	err = snapshot.NewV3(zap.NewNop()).Restore(snapshot.RestoreConfig{
		SnapshotPath: l.path(name), Name: "embedded", OutputDataDir: filepath.Join(dir, "etcd"), PeerURLs: []string{peer}, InitialCluster: "embedded=" + peer,
	})
	if err == nil {
		err = disableAuth(filepath.Join(dir, "etcd", "member", "snap", "db"))
	}
	if err != nil {
		return fmt.Errorf("unpack the etcd snapshot: %w", err)
	}
	member, err := etcdstore.StartEmbedded(ctx, dir)
	if err != nil {
		return err
	}
	return errors.Join(use(namespace.NewKV(member.Client(), strings.TrimRight(l.EtcdPrefix, "/"))), member.Close(), os.RemoveAll(dir))
}

// disableAuth lets the private etcd serve a snapshot of a cluster that requires passwords.
func disableAuth(path string) error {
	db, err := bbolt.Open(path, 0o600, nil)
	if err != nil {
		return err
	}
	err = db.Update(func(tx *bbolt.Tx) error {
		if auth := tx.Bucket(schema.Auth.Name()); auth != nil {
			return auth.Delete(schema.AuthEnabledKeyName)
		}
		return nil
	})
	return errors.Join(err, db.Close())
}

// eachKey visits the keys with a prefix, except those that belong to a running process.
func eachKey(ctx context.Context, kv clientv3.KV, prefix string, visit func(*mvccpb.KeyValue) error) error {
	for from := prefix; ; {
		page, err := kv.Get(ctx, from, clientv3.WithRange(clientv3.GetPrefixRangeEnd(prefix)), clientv3.WithLimit(500))
		if err != nil {
			return err
		}
		for _, pair := range page.Kvs {
			if from = string(pair.Key) + "\x00"; pair.Lease != 0 {
				continue
			}
			if err := visit(pair); err != nil {
				return err
			}
		}
		if !page.More {
			return nil
		}
	}
}

// keyWriter writes keys in transactions that stay below etcd's limits.
type keyWriter struct {
	kv    clientv3.KV
	puts  []clientv3.Op
	bytes int
}

func (w *keyWriter) put(ctx context.Context, key, value []byte) error {
	if len(w.puts) == 100 || w.bytes+len(value) > 512<<10 {
		if err := w.flush(ctx); err != nil {
			return err
		}
	}
	w.puts, w.bytes = append(w.puts, clientv3.OpPut(string(key), string(value))), w.bytes+len(value)
	return nil
}

func (w *keyWriter) flush(ctx context.Context) error {
	_, err := w.kv.Txn(ctx).Then(w.puts...).Commit()
	w.puts, w.bytes = nil, 0
	return err
}
