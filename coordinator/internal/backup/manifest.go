// Package backup creates, verifies and restores backups of a region and of the arbiter.
//
// A backup is an etcd snapshot, dumps made by the databases' own tools, and a manifest with their checksums. The manifest is
// written last. A restore verifies a local copy of every file first, and writes only to empty stores.
package backup

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/region/format"
)

// Kind says what a backup is of.
type Kind string

// The kinds of backup.
const (
	OfRegion  Kind = "region"
	OfArbiter Kind = "arbiter"
)

const (
	manifestName      = "manifest.json"
	snapshotName      = "etcd.snapshot"
	journalName       = "journal.dump"
	participantPrefix = "participant-"
	etcdEngine        = "etcd"
)

var fileName = regexp.MustCompile(`^[a-z0-9][a-z0-9.-]*$`)

// ErrDamaged means that a backup is incomplete or fails a checksum.
var ErrDamaged = errors.New("the backup is damaged")

// Manifest describes a backup.
type Manifest struct {
	Kind   Kind   `json:"kind"`
	Region string `json:"region,omitempty"`
	// Deployment is the deployment's ID and RegionIndex the region's index in it. A single region has neither.
	Deployment  string `json:"deployment,omitempty"`
	RegionIndex int    `json:"region_index,omitempty"`
	EtcdPrefix  string `json:"etcd_prefix,omitempty"`
	// The backup has everything that finished before Started. It may have parts of what happened until Finished.
	Started  time.Time `json:"started"`
	Finished time.Time `json:"finished"`
	Files    []File    `json:"files"`
	// Positions holds the last event that the journal is known to have, by origin index and slot.
	Positions map[int]map[int]uint64 `json:"positions,omitempty"`
	Origin    Origin                 `json:"origin,omitzero"`
	// Guarded means that a Standalone restore must say whether it is a copy.
	Guarded bool `json:"guarded,omitempty"`
}

// File is one file of a backup.
type File struct {
	Name   string `json:"name"`
	Engine string `json:"engine"`
	Bytes  int64  `json:"bytes"`
	SHA256 string `json:"sha256"`
	// Participant, Database and BarrierSchema are set for a participant's dump.
	Participant   string `json:"participant,omitempty"`
	Database      string `json:"database,omitempty"`
	BarrierSchema string `json:"barrier_schema,omitempty"`
	// Shared has the barrier schemas of further participants in the dump, by their names.
	Shared map[string]string `json:"shared,omitempty"`
	// Server is the database server's version. ClientMajor is pg_dump's, and Extensions are PostgreSQL's. Older releases omit them.
	Server      string   `json:"server,omitempty"`
	ClientMajor int      `json:"client_major,omitempty"`
	Extensions  []string `json:"extensions,omitempty"`
}

// envelope is the stored form of a manifest.
type envelope struct {
	Version  int             `json:"version"`
	SHA256   string          `json:"sha256"`
	Manifest json.RawMessage `json:"manifest"`
	// DataKey is the encrypted key of an encrypted backup.
	DataKey []byte `json:"data_key,omitempty"`
}

// Local is a backup in a temporary directory. Close deletes the directory.
type Local struct {
	Manifest
	dir     string
	dataKey []byte
}

func newLocal() (*Local, error) {
	dir, err := os.MkdirTemp("", "lockstep-backup-")
	return &Local{dir: dir}, err
}

// Close deletes the local copy.
func (l *Local) Close() error { return os.RemoveAll(l.dir) }

func (l *Local) path(name string) string { return filepath.Join(l.dir, name) }

// upload stores the files and then the manifest.
func (l *Local) upload(ctx context.Context, store Store) error {
	if store.Keys != nil {
		l.dataKey = make([]byte, dataKeyBytes)
		rand.Read(l.dataKey)
	}
	for i := range l.Files {
		f := &l.Files[i]
		if err := l.encrypt(f.Name); err != nil {
			return fmt.Errorf("encrypt %s: %w", f.Name, err)
		}
		err := withFile(l.path(f.Name), func(in *os.File) (err error) {
			if f.Bytes, f.SHA256, err = copyHashed(io.Discard, in); err != nil {
				return err
			}
			return store.Put(ctx, f.Name, io.NewSectionReader(in, 0, f.Bytes), f.Bytes)
		})
		if err != nil {
			return fmt.Errorf("store %s: %w", f.Name, err)
		}
	}
	manifest, err := json.Marshal(l.Manifest)
	if err != nil {
		return err
	}
	wrapped := envelope{Version: format.Backup.Version, SHA256: checksum(manifest), Manifest: manifest}
	if store.Keys != nil {
		wrapped.Version = format.EncryptedBackup.Version
		if wrapped.DataKey, err = store.Keys.EncryptDeterministically(l.dataKey, manifest); err != nil {
			return fmt.Errorf("encrypt the data key: %w", err)
		}
	}
	if len(l.journals()) > 1 || len(l.snapshots()) > 1 {
		wrapped.Version = format.ShardBackup.Version
	}
	stored, err := json.Marshal(wrapped)
	if err != nil {
		return err
	}
	return store.Put(ctx, manifestName, bytes.NewReader(stored), int64(len(stored)))
}

// Fetch copies a backup to a temporary directory, and checks every file's checksum and structure.
func Fetch(ctx context.Context, store Store) (*Local, error) {
	return fetch(ctx, store, func(m *Manifest) ([]File, error) { return m.Files, nil })
}

// fetch is Fetch for the files that choose returns. The result lists only those.
func fetch(ctx context.Context, store Store, choose func(*Manifest) ([]File, error)) (_ *Local, err error) {
	l, err := newLocal()
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, l.Close())
		}
	}()
	if l.Manifest, err = l.readManifest(ctx, store); err != nil {
		return nil, err
	}
	if l.Files, err = choose(&l.Manifest); err != nil {
		return nil, err
	}
	for _, f := range l.Files {
		if err := l.download(ctx, store, f); err != nil {
			return nil, err
		}
		if err := l.decrypt(f.Name); err != nil {
			return nil, fmt.Errorf("decrypt %s: %w", f.Name, err)
		}
		if err := checkStructure(ctx, f, l.path(f.Name)); err != nil {
			return nil, fmt.Errorf("check %s: %w", f.Name, err)
		}
	}
	return l, nil
}

// readManifest also sets the data key.
func (l *Local) readManifest(ctx context.Context, store Store) (m Manifest, err error) {
	in, err := store.Open(ctx, manifestName)
	if errors.Is(err, fs.ErrNotExist) {
		return m, fmt.Errorf("there is no %s: this is not a backup, or its creation did not finish", manifestName)
	}
	if err != nil {
		return m, err
	}
	raw, err := io.ReadAll(io.LimitReader(in, 16<<20))
	if err := errors.Join(err, in.Close()); err != nil {
		return m, err
	}
	var stored envelope
	if err := json.Unmarshal(raw, &stored); err != nil {
		return m, fmt.Errorf("%w: %s: %w", ErrDamaged, manifestName, err)
	}
	if err := format.ShardBackup.Check(manifestName, stored.Version); err != nil {
		return m, err
	}
	if checksum(stored.Manifest) != stored.SHA256 {
		return m, fmt.Errorf("%w: %s fails its checksum", ErrDamaged, manifestName)
	}
	if err := json.Unmarshal(stored.Manifest, &m); err != nil {
		return m, fmt.Errorf("%w: %s: %w", ErrDamaged, manifestName, err)
	}
	if slices.ContainsFunc(m.Files, func(f File) bool { return !fileName.MatchString(f.Name) }) {
		return m, fmt.Errorf("%w: %s lists an invalid file name", ErrDamaged, manifestName)
	}
	l.dataKey, err = stored.openDataKey(store.Keys)
	return m, err
}

func (l *Local) download(ctx context.Context, store Store, f File) (err error) {
	in, err := store.Open(ctx, f.Name)
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w: %s is missing", ErrDamaged, f.Name)
	}
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, in.Close()) }()
	return createFile(l.path(f.Name), func(out io.Writer) error {
		switch size, sum, err := copyHashed(out, in); {
		case err != nil:
			return fmt.Errorf("read %s: %w", f.Name, err)
		case size != f.Bytes:
			return fmt.Errorf("%w: %s has %d bytes instead of %d", ErrDamaged, f.Name, size, f.Bytes)
		case sum != f.SHA256:
			return fmt.Errorf("%w: %s fails its checksum", ErrDamaged, f.Name)
		}
		return nil
	})
}

func checksum(data []byte) string { return fmt.Sprintf("%x", sha256.Sum256(data)) }

func copyHashed(out io.Writer, in io.Reader) (int64, string, error) {
	hash := sha256.New()
	size, err := io.Copy(io.MultiWriter(out, hash), in)
	return size, hex.EncodeToString(hash.Sum(nil)), err
}
