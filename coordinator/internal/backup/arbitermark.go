package backup

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"go.etcd.io/etcd/server/v3/lease"
	"go.etcd.io/etcd/server/v3/storage/backend"
	"go.etcd.io/etcd/server/v3/storage/mvcc"
	"go.uber.org/zap"

	"github.com/lockstep-tx/lockstep/coordinator/internal/confinement"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/registry"
)

// confineSnapshot changes the local snapshot before any member runs on it, and removes its checksum.
// Every member is restored separately, so the writes and their order must depend only on the backup and the name.
func (l *Local) confineSnapshot(ctx context.Context, copyName string) (err error) {
	path := l.path(snapshotName)
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	if err := os.Truncate(path, info.Size()-sha256.Size); err != nil {
		return err
	}
	file := backend.NewDefaultBackend(zap.NewNop(), path)
	keys := mvcc.NewStore(zap.NewNop(), file, &lease.FakeLessor{}, mvcc.StoreConfig{})
	defer func() { err = errors.Join(err, keys.Close(), file.Close()) }()
	all, err := keys.Range(ctx, []byte{0}, []byte{0xff}, mvcc.RangeOptions{})
	if err != nil {
		return err
	}
	writes := map[string][]byte{}
	for _, kv := range all.KVs {
		if err := confineKey(writes, string(kv.Key), kv.Value, l.copyID(copyName)); err != nil {
			return fmt.Errorf("key %q: %w", kv.Key, err)
		}
	}
	for _, key := range slices.Sorted(maps.Keys(writes)) {
		keys.Put([]byte(key), writes[key], lease.NoLease)
	}
	keys.Commit()
	return nil
}

// confineKey adds the writes that one key calls for. Keys must come in order. An arbiter's keys may be under a further prefix.
func confineKey(writes map[string][]byte, key string, value []byte, copyID string) (err error) {
	switch prefix, name, _ := strings.Cut(key, arbiter.Prefix); {
	case name == "deployment":
		if copyID != "" {
			writes[prefix+arbiter.Prefix+"id"] = []byte(copyID)
		}
		writes[prefix+confinement.Key], err = json.Marshal(confinement.State{IsCopy: copyID != ""})
	case key == prefix+confinement.Key: // A copy's backup stays a copy.
		var earlier confinement.State
		if err = json.Unmarshal(value, &earlier); err == nil && earlier.IsCopy {
			writes[key], err = json.Marshal(confinement.State{IsCopy: true})
		}
	case copyID != "" && strings.HasPrefix(name, "table/participant/"):
		var p registry.Participant
		if err = json.Unmarshal(value, &p); err == nil {
			writes[key], err = json.Marshal(p.At(map[string]string{}))
		}
	}
	return err
}
