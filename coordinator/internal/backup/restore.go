package backup

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockstep-tx/lockstep/coordinator/internal/confinement"
	"github.com/lockstep-tx/lockstep/coordinator/internal/health"
	"github.com/lockstep-tx/lockstep/coordinator/internal/identity"
	"github.com/lockstep-tx/lockstep/coordinator/internal/journalguard"
	"github.com/lockstep-tx/lockstep/coordinator/internal/witness"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/store/etcdstore"
)

// Mode says where a restored region gets the data that is newer than the backup.
type Mode int

const (
	// CatchUp is for a region that was failed over. Its old transaction records are not restored: the new owner could take an
	// undecided one as proof of an abort.
	CatchUp Mode = iota
	// Seed turns the backup into a replica for another region. That region catches up too.
	Seed
	// Standalone is for when no newer data exists. Undecided transactions are put in doubt, and unknown gids are refused
	// until an operator accepts the loss.
	Standalone
)

// Target is the empty stores of a region whose processes are stopped.
type Target struct {
	// DataDir is the directory of an embedded etcd. Etcd has the external clusters in order. Set one of them.
	DataDir string
	Etcd    []*clientv3.Client
	// Journals has the URLs of the journal's databases in order.
	Journals []string
	// Participants maps names to database URLs.
	Participants map[string]string
	// RegionIndex is the region's index in the deployment, or 0 if it has none yet.
	RegionIndex int
	// SessionPooler permits URLs of a PostgreSQL pooler.
	SessionPooler bool
	// Mark and CopyName apply to Standalone. A name makes it a separate deployment.
	Mark     confinement.Mark
	CopyName string
}

// Restored is the result of RestoreRegion.
type Restored struct {
	// InDoubt counts the transactions that were undecided in the backup.
	InDoubt int
}

// load is one dump and the database for it.
type load struct {
	File
	into *database
}

// CheckTarget fails unless the target is empty and has a database for every dump. It changes nothing.
func (l *Local) CheckTarget(ctx context.Context, target Target, mode Mode) error {
	_, err := l.plan(ctx, target, mode)
	return err
}

// plan returns the dumps to load. The journal is last, so that it never claims effects that a participant lacks.
func (l *Local) plan(ctx context.Context, target Target, mode Mode) (loads []load, err error) {
	if err := l.checkCounts(target, mode); err != nil {
		return nil, err
	}
	for name := range target.Participants {
		if !slices.ContainsFunc(l.Files, func(f File) bool { return f.Participant == name || f.Shared[name] != "" }) {
			return nil, fmt.Errorf("the backup has no participant %q", name)
		}
	}
	for _, f := range slices.Backward(l.Files) {
		title, address := "participant "+f.Participant, target.Participants[f.Participant]
		switch {
		case f.Engine == etcdEngine:
			continue
		case f.Participant == "":
			i := slices.Index(l.journals(), f.Name)
			title, address = health.JournalName(i, len(target.Journals)), target.Journals[i]
		case address == "":
			return nil, fmt.Errorf("the backup includes %s; give --participant-db %s=URL", title, f.Participant)
		}
		for name := range f.Shared {
			if target.Participants[name] != address {
				return nil, fmt.Errorf("%s shares its database with %s; give both the same --participant-db", title, name)
			}
		}
		into, err := parseDatabase(address, f.BarrierSchema)
		if err == nil {
			into.shared = f.Shared
			into.sessionPooler = target.SessionPooler
			err = into.checkTarget(ctx, f, l.path(f.Name))
		}
		if err == nil && slices.ContainsFunc(loads, func(other load) bool { return other.into.sameAs(into) }) {
			err = errors.New("another dump has the same target database")
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", title, err)
		}
		loads = append(loads, load{f, into})
	}
	if target.Etcd == nil {
		return loads, requireEmptyDir(target.DataDir)
	}
	for _, etcd := range target.Etcd {
		if err := requireEmptyEtcd(ctx, etcd); err != nil {
			return nil, err
		}
	}
	return loads, nil
}

func requireEmptyEtcd(ctx context.Context, etcd clientv3.KV) error {
	keys, err := etcd.Get(ctx, etcdstore.Prefix, clientv3.WithPrefix(), clientv3.WithCountOnly())
	if err == nil && keys.Count > 0 {
		err = fmt.Errorf("etcd has %d keys under %s; restore into an empty cluster or another --etcd-prefix", keys.Count, etcdstore.Prefix)
	}
	return err
}

func (d *database) sameAs(other *database) bool {
	return d.engine == other.engine && d.name == other.name && (d.engine == sqlite || d.url.Host == other.url.Host)
}

func requireEmptyDir(dir string) error {
	if empty, err := isEmptyDir(dir); err != nil || !empty {
		return cmp.Or(err, fmt.Errorf("%s is not empty; move its contents away first", dir))
	}
	return nil
}

// RestoreRegion writes the backup to empty stores. The caller has checked that the mode fits the deployment's state.
func (l *Local) RestoreRegion(ctx context.Context, target Target, mode Mode) (result Restored, err error) {
	loads, err := l.plan(ctx, target, mode)
	if err != nil {
		return result, fmt.Errorf("%w; nothing was changed", err)
	}
	written := false
	for cluster, name := range l.snapshots() {
		if err != nil || mode == Seed && cluster > 0 {
			break
		}
		err = l.withSnapshot(ctx, name, func(snapshot clientv3.KV) error {
			if mode == Standalone {
				inDoubt, err := AcceptOlder(ctx, snapshot)
				if err != nil {
					return err
				}
				result.InDoubt += inDoubt
				if err := l.markEtcd(ctx, snapshot, target); err != nil {
					return err
				}
			}
			written = true
			return restoreKeys(ctx, snapshot, target, cluster, mode)
		})
	}
	for _, next := range loads {
		if err == nil {
			err = l.restoreDatabase(ctx, next, target, mode)
		}
	}
	if err == nil && mode == Seed {
		err = seedJournal(ctx, target.Journals, l.RegionIndex, target.RegionIndex)
	}
	switch {
	case err == nil:
		return result, nil
	case written:
		return result, fmt.Errorf("%w; the restore is incomplete: do not start the region; empty its stores and repeat the restore", err)
	}
	return result, fmt.Errorf("%w; nothing was changed", err)
}

// AcceptOlder prepares an outdated etcd for serving when no newer data exists, and counts its undecided transactions.
// Those are put in doubt, and unknown gids are refused until an operator accepts the loss. No coordinator may be serving on it.
func AcceptOlder(ctx context.Context, etcd clientv3.KV) (inDoubt int, err error) {
	if inDoubt, err = markInDoubt(ctx, etcd); err != nil {
		return 0, err
	}
	if err := journalguard.RecordLoss(ctx, etcd); err != nil {
		return 0, err
	}
	return inDoubt, witness.NoteRestored(ctx, etcd)
}

// markInDoubt changes the undecided transactions, which may have been decided after the snapshot was taken.
func markInDoubt(ctx context.Context, snapshot clientv3.KV) (count int, err error) {
	out := &keyWriter{kv: snapshot}
	err = eachKey(ctx, snapshot, etcdstore.Prefix+"tx/", func(pair *mvccpb.KeyValue) error {
		tx, err := record.Decode(pair.Value)
		if err != nil {
			return fmt.Errorf("transaction record %q: %w", pair.Key, err)
		}
		if tx.State.Phase.Decided() {
			return nil
		}
		tx.PutInDoubt()
		value, err := tx.Encode()
		if err != nil {
			return fmt.Errorf("transaction record %q: %w", pair.Key, err)
		}
		count++
		return out.put(ctx, pair.Key, value)
	})
	return count, cmp.Or(err, out.flush(ctx))
}

func restoreKeys(ctx context.Context, snapshot clientv3.KV, target Target, cluster int, mode Mode) (err error) {
	out := &keyWriter{}
	if target.Etcd == nil {
		member, startErr := etcdstore.StartEmbedded(ctx, target.DataDir)
		if startErr != nil {
			return startErr
		}
		defer func() { err = errors.Join(err, member.Close()) }()
		out.kv = member.Client()
	} else {
		out.kv = target.Etcd[cluster]
		if err := requireEmptyEtcd(ctx, out.kv); err != nil { // An earlier cluster may be this one under another name.
			return err
		}
	}
	err = eachKey(ctx, snapshot, etcdstore.Prefix, func(pair *mvccpb.KeyValue) error {
		name := pair.Key[len(etcdstore.Prefix):]
		if mode == Standalone || bytes.HasPrefix(name, []byte("kv/")) || mode == CatchUp && string(name) == "identity" {
			return out.put(ctx, pair.Key, pair.Value)
		}
		return nil
	})
	if err := cmp.Or(err, out.flush(ctx)); err != nil {
		return fmt.Errorf("restore the etcd keys: %w", err)
	}
	if mode == CatchUp && len(target.Etcd) > 1 { // Its identity says that this was done.
		return identity.CloseOtherSlots(ctx, target.Etcd[cluster], cluster, len(target.Etcd))
	}
	return nil
}

func (l *Local) restoreDatabase(ctx context.Context, next load, target Target, mode Mode) error {
	err := next.into.load(ctx, next.File, l.path(next.Name))
	switch {
	case err != nil || next.Participant == "":
	case mode == Standalone:
		err = l.markParticipant(ctx, next.into, target)
	case mode == Seed:
		err = l.seedParticipant(ctx, next.into)
	}
	if err != nil {
		return fmt.Errorf("restore %s: %w", next.Name, err)
	}
	return nil
}
