package backup

import (
	"context"
	"errors"
	"fmt"

	"github.com/lockstep-tx/lockstep/region/journal"
)

// This file turns restored databases into the starting point for another region.

func seedJournal(ctx context.Context, urls []string, source, own int) error {
	j, err := journal.OpenAll(ctx, urls, nil)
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
	return db.writeIdentity(ctx, identity)
}
