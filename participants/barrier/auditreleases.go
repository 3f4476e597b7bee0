package barrier

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"

	"github.com/lockstep-tx/lockstep/participants/internal/bulk"
)

// DamagedReleases lists the rows of lockstep_released whose snapshot cannot be decoded, or disagrees with the other columns.
// One such row can stop the recovery after a failover, or the slot's next handover.
//
// Like HeldTries, it skips the large snapshots if there are too many, because they grow with history.
func (b *Barrier) DamagedReleases(ctx context.Context) (damaged []SlotEpoch, _ error) {
	query := fmt.Sprintf(`SELECT slot, epoch, let_go, snapshot FROM %[1]s WHERE length(snapshot) <= %[2]d
		OR (SELECT sum(length(snapshot)) FROM %[1]s WHERE length(snapshot) > %[2]d) <= %[3]d`, b.beside("released"), smallSnapshotBytes, largeSnapshotsBytesMax)
	err := bulk.EachRow(ctx, Reading(b.db), query, nil, func(rows *sql.Rows) error {
		var at SlotEpoch
		var letGo int
		var raw []byte
		if err := rows.Scan(&at.Slot, &at.Epoch, &letGo, &raw); err != nil {
			return err
		}
		if !isSnapshotOf(raw, at, letGo) {
			damaged = append(damaged, at)
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("check the released slots: %w", err)
	}
	return damaged, nil
}

func isSnapshotOf(stored []byte, at SlotEpoch, letGo int) bool {
	var s snapshot
	raw, err := unpacked(stored)
	if err != nil || json.Unmarshal(raw, &s) != nil {
		return false
	}
	return s.Slot == at.Slot && s.Epoch == at.Epoch && (s.LetGo && letGo == 1 || !s.LetGo && letGo == 0)
}
