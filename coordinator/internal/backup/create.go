package backup

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockstep-tx/lockstep/coordinator/internal/health"
	"github.com/lockstep-tx/lockstep/coordinator/internal/identity"
	"github.com/lockstep-tx/lockstep/region/journal"
	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

// Source is a running region.
type Source struct {
	Region      string
	RegionIndex int
	// Etcd has each cluster, and Journals the URL of each database, in order.
	Etcd       []Snapshot
	Journals   []string
	EtcdPrefix string
	Origin     Origin
	Guarded    bool
	// Participants maps names to database URLs. BarrierSchemas has the schemas that are not the default.
	Participants, BarrierSchemas map[string]string
	// Replicated marks the participants that have a database in each region.
	Replicated map[string]bool
	// SessionPooler permits URLs of a PostgreSQL pooler.
	SessionPooler bool
	// Method applies to PostgreSQL. Auto requires Warn.
	Method Method
	Warn   func(string)
}

func (s *Source) configure(d *database) {
	d.sessionPooler, d.method, d.warn = s.SessionPooler, s.Method, s.Warn
}

// CreateRegion backs up a running region, and verifies the stored backup.
//
// The order matters. The journal records which effects the participants have, so they must not be older than it.
// The same holds for etcd, where an older record could lack a decision that the journal has.
// Each rule concerns one slot, so several journal databases need no common snapshot. Neither do several etcd clusters.
func CreateRegion(ctx context.Context, store Store, source Source) (_ *Manifest, err error) {
	journals := make([]*database, len(source.Journals))
	for i, address := range source.Journals {
		if journals[i], err = parseDatabase(address, ""); err != nil {
			return nil, fmt.Errorf("journal: %w", err)
		}
		source.configure(journals[i])
	}
	participants := map[string]*database{}
	for name, address := range source.Participants {
		if !fileName.MatchString(name) {
			return nil, fmt.Errorf("participant %q: use lower-case letters, digits and dashes", name)
		}
		if participants[name], err = parseDatabase(address, cmp.Or(source.BarrierSchemas[name], DefaultBarrierSchema)); err != nil {
			return nil, fmt.Errorf("participant %s: %w", name, err)
		}
		source.configure(participants[name])
		if source.Replicated[name] {
			if err := participants[name].checkRegion(ctx, source.Region, source.RegionIndex); err != nil {
				return nil, fmt.Errorf("participant %s: %w; no backup was written", name, err)
			}
		}
	}
	for name := range source.BarrierSchemas {
		if participants[name] == nil {
			return nil, fmt.Errorf("participant %s has a barrier schema but no database", name)
		}
	}
	if err := mergeShared(ctx, participants); err != nil {
		return nil, err
	}
	return create(ctx, store, func(l *Local) (err error) {
		l.Kind, l.Region, l.RegionIndex, l.EtcdPrefix = OfRegion, source.Region, source.RegionIndex, source.EtcdPrefix
		l.Origin = source.Origin
		l.Guarded = source.Guarded
		l.Positions = map[int]map[int]uint64{}
		for i, db := range journals {
			if err := readPositions(ctx, db, l.Positions); err != nil {
				return fmt.Errorf("read the %s: %w", health.JournalName(i, len(journals)), err)
			}
			if err := l.addDump(ctx, db, File{Name: numbered(journalName, i, len(journals))}); err != nil {
				return fmt.Errorf("dump the %s: %w", health.JournalName(i, len(journals)), err)
			}
		}
		for i, cluster := range source.Etcd {
			if err := l.addSnapshot(ctx, numbered(snapshotName, i, len(source.Etcd)), cluster); err != nil {
				return err
			}
		}
		for _, name := range slices.Sorted(maps.Keys(participants)) {
			db := participants[name]
			if err := l.addDump(ctx, db, File{Name: participantPrefix + name + ".dump", Participant: name, Database: db.name, BarrierSchema: db.barrier, Shared: db.shared}); err != nil {
				return fmt.Errorf("dump participant %s: %w", name, err)
			}
		}
		return l.identify(ctx, source.Journals)
	})
}

// identify records the deployment, and fails unless all snapshots and journal databases are the named region's, in order.
func (l *Local) identify(ctx context.Context, journalURLs []string) error {
	id, err := journal.ReadIdentityOfAll(ctx, journalURLs)
	if err != nil {
		return err
	}
	var admins []string
	for i, name := range l.snapshots() {
		err := l.withSnapshot(ctx, name, func(kv clientv3.KV) (err error) {
			if l.Deployment, err = identity.Match(ctx, kv, l.Region, id, i, len(l.snapshots())); err == nil && l.Deployment != "" && l.RegionIndex == 0 {
				return errors.New("the region is one of several; give its --regions-file")
			}
			if err == nil && l.Deployment == "" {
				l.Origin, err = originOfMembers(ctx, kv, l.Region)
				admins = append(admins, l.Origin.Admin[l.Region]...)
				l.Origin.Admin[l.Region] = admins
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// CreateArbiter backs up the running arbiter, and verifies the stored backup.
func CreateArbiter(ctx context.Context, store Store, deployment string, etcd Snapshot) (*Manifest, error) {
	return create(ctx, store, func(l *Local) error {
		l.Kind, l.Deployment = OfArbiter, deployment
		return l.addSnapshot(ctx, snapshotName, etcd)
	})
}

func create(ctx context.Context, store Store, collect func(*Local) error) (_ *Manifest, err error) {
	if empty, err := store.Empty(ctx); err != nil || !empty {
		return nil, cmp.Or(err, errors.New("the location is not empty; each backup needs a new one; nothing was changed"))
	}
	l, err := newLocal()
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, l.Close()) }()
	l.Started = time.Now().UTC()
	if err := collect(l); err != nil {
		return nil, err
	}
	l.Finished = time.Now().UTC()
	if err := errors.Join(l.upload(ctx, store), l.Close()); err != nil {
		return nil, err
	}
	stored, err := Fetch(ctx, store)
	if err != nil {
		return nil, fmt.Errorf("read the backup back: %w", err)
	}
	if !stored.Started.Equal(l.Started) {
		err = errors.New("another backup was written to the same location")
	}
	return &stored.Manifest, errors.Join(err, stored.Close())
}

func (l *Local) addDump(ctx context.Context, db *database, f File) error {
	f.Engine = db.engine
	l.Files = append(l.Files, f)
	return db.dump(ctx, l.path(f.Name), &l.Files[len(l.Files)-1])
}

func readPositions(ctx context.Context, journalDB *database, positions map[int]map[int]uint64) error {
	return journalDB.with(func(db *sql.DB) error {
		// A slot that was handed over while Kafka was down has a seal after its published position.
		const query = `SELECT origin, slot, seq FROM lockstep_watermark WHERE seq > 0
			UNION ALL SELECT origin, slot, seq FROM lockstep_published WHERE seq > 0
			UNION ALL SELECT origin, slot, max(seq) FROM lockstep_event GROUP BY origin, slot`
		return sqlrows.Each(ctx, db, query, nil, func(rows *sql.Rows) error {
			var origin, n int
			var seq uint64
			if err := rows.Scan(&origin, &n, &seq); err != nil {
				return err
			}
			if positions[origin] == nil {
				positions[origin] = map[int]uint64{}
			}
			positions[origin][n] = max(positions[origin][n], seq)
			return nil
		})
	})
}
