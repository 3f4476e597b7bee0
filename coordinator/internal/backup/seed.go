package backup

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/lockstep-tx/lockstep/region/journal"
	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// This file turns restored databases into the starting point for another region.

func seedJournal(ctx context.Context, url string, source, own int) error {
	j, err := journal.Open(ctx, url)
	if err != nil {
		return err
	}
	return errors.Join(j.BecomeReplicaOf(ctx, source, own), j.Close())
}

// seedParticipant puts the source's home slots below every owner's epoch. The participant then treats them as slots that it
// lost in a failover: when it is told the owners, it releases its holds and becomes a replica.
func (l *Local) seedParticipant(ctx context.Context, db *database) error {
	for _, schema := range db.barriers() {
		one := *db
		one.barrier = schema
		if err := db.exec(ctx, "UPDATE "+one.barrierTable("lockstep_fence")+" SET epoch = 100, home_epoch = 100 WHERE NOT copied"); err != nil {
			return err
		}
		if err := l.recordIntactTime(ctx, &one); err != nil {
			return fmt.Errorf("record the backup's time in %s: %w", one.barrierTable("lockstep_store"), err)
		}
	}
	return nil
}

// recordIntactTime lets the database's recovery treat it like the region's own backup from the same time.
//
// The database keeps the source's id, so it takes no call until that recovery. The dump is newer than the backup's journal,
// so it has every transaction that this journal has trimmed. The recovery still stops if a newer one was trimmed.
func (l *Local) recordIntactTime(ctx context.Context, db *database) error {
	identity, err := db.readIdentity(ctx)
	if err != nil {
		return err
	}
	// Only a replica names its region. A pinned database has no other region's transactions, and a marked one lacks some.
	if isCurrentReplica := identity.Region != "" && identity.Region == l.Region && identity.Mark == ""; !isCurrentReplica {
		return nil
	}
	var lastWritten int64 // It is the earlier time if the dump is of a standby that had stopped.
	if err := db.queryRow(ctx, "SELECT max(written_ms) FROM "+db.barrierTable("lockstep_store"), &lastWritten); err != nil {
		return err
	}
	identity.IntactMillis = min(l.Started.UnixMilli(), lastWritten)
	detail, err := json.Marshal(identity)
	if err != nil {
		return err
	}
	parameter := "?"
	if db.engine == postgres {
		parameter = "$1"
	}
	return db.exec(ctx, "UPDATE "+db.barrierTable("lockstep_store")+" SET detail = "+parameter+" WHERE name = 'identity'", string(detail))
}

// readIdentity returns the zero Identity if the database has none, as with an older SDK.
func (d *database) readIdentity(ctx context.Context) (identity storecheck.Identity, _ error) {
	table := d.barrierTable("lockstep_store")
	countTables := map[string]string{
		sqlite:   "SELECT count(*) FROM sqlite_master WHERE name = '" + table + "'",
		postgres: "SELECT count(to_regclass('" + table + "'))",
		mysql:    "SELECT count(*) FROM information_schema.tables WHERE table_schema = '" + d.barrier + "' AND table_name = 'lockstep_store'",
	}[d.engine]
	var tables int
	if err := d.queryRow(ctx, countTables, &tables); err != nil || tables == 0 {
		return identity, err
	}
	var detail []byte
	switch err := d.queryRow(ctx, "SELECT detail FROM "+table+" WHERE name = 'identity'", &detail); {
	case errors.Is(err, sql.ErrNoRows):
		return identity, nil
	case err != nil:
		return identity, err
	}
	err := json.Unmarshal(detail, &identity)
	return identity, err
}
