package barrier

import (
	"context"
	"crypto/sha256"
	"database/sql"
	"encoding/hex"
	"encoding/json"
	"fmt"

	"github.com/lockstep-tx/lockstep/participants/internal/bulk"
	"github.com/lockstep-tx/lockstep/region/rowdiff"
	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

// DamagedReleases lists the rows of ReleaseFaults.
func (b *Barrier) DamagedReleases(ctx context.Context) (damaged []SlotEpoch, _ error) {
	err := b.eachDamagedRelease(ctx, func(at SlotEpoch, _ []rowdiff.Difference) { damaged = append(damaged, at) })
	return damaged, err
}

// ReleaseFaults lists the rows of lockstep_released whose snapshot cannot be decoded, or disagrees with its checksum or the other columns.
// One such row can stop the recovery after a failover, or the slot's next handover.
//
// Like HeldTries, it skips the large snapshots if there are too many, because they grow with history.
func (b *Barrier) ReleaseFaults(ctx context.Context) (damaged []SlotEpoch, faults []rowdiff.Fault, _ error) {
	err := b.eachDamagedRelease(ctx, func(at SlotEpoch, found []rowdiff.Difference) {
		damaged = append(damaged, at)
		faults = append(faults, rowdiff.Fault{
			Row: fmt.Sprintf("release %d/%d", at.Slot, at.Epoch), Slot: at.Slot, Differences: found,
			Problem: "the row in lockstep_released was altered, which can stop a handover or a failover; restore it from a backup",
		})
	})
	return damaged, faults, err
}

func (b *Barrier) eachDamagedRelease(ctx context.Context, visit func(SlotEpoch, []rowdiff.Difference)) error {
	query := fmt.Sprintf(`SELECT slot, epoch, let_go, snapshot FROM %[1]s WHERE length(snapshot) <= %[2]d
		OR (SELECT sum(length(snapshot)) FROM %[1]s WHERE length(snapshot) > %[2]d) <= %[3]d`, b.beside("released"), smallSnapshotBytes, largeSnapshotsBytesMax)
	err := sqlrows.Each(ctx, Reading(b.db), query, nil, func(rows *sql.Rows) error {
		var at SlotEpoch
		var letGo int
		var raw []byte
		if err := rows.Scan(&at.Slot, &at.Epoch, &letGo, &raw); err != nil {
			return err
		}
		if found := compareRelease(raw, at, letGo); len(found) > 0 {
			visit(at, found)
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("check the released slots: %w", err)
	}
	return nil
}

func compareRelease(stored []byte, at SlotEpoch, letGo int) []rowdiff.Difference {
	var s snapshot
	raw, err := unpacked(stored)
	if err == nil {
		err = json.Unmarshal(raw, &s)
	}
	if err != nil {
		return []rowdiff.Difference{rowdiff.Of("lockstep_released.snapshot", fmt.Sprintf("unreadable (%v)", err), "a snapshot")}
	}
	kind := 0
	if s.LetGo {
		kind = 1
	}
	columns := func(slot int, epoch int64, letGo int) any {
		return map[string]any{"slot": slot, "epoch": epoch, "let_go": letGo}
	}
	return append(rowdiff.Values("lockstep_released", columns(at.Slot, at.Epoch, letGo), columns(s.Slot, s.Epoch, kind)), s.differences()...)
}

// differences checks the snapshot's checksum.
func (s *snapshot) differences() []rowdiff.Difference {
	if s.Checksum == "" {
		return nil
	}
	if actual := s.checksum(); actual != s.Checksum {
		return []rowdiff.Difference{rowdiff.Of("lockstep_released.snapshot (checksum)", actual, s.Checksum)}
	}
	return nil
}

// checksum is part of the stored format. It has the same value after the snapshot was encoded and decoded.
func (s *snapshot) checksum() string {
	h := sha256.New()
	h.Write(fmt.Appendf(nil, "%d %d %t %q %d %d\n", s.Slot, s.Epoch, s.LetGo, s.Policy.Risk, s.Policy.Cap, s.Policy.Since))
	for _, r := range s.Rows {
		for _, field := range []string{r.TransType, r.Gid, r.BranchID, r.Op, r.BarrierID, r.Reason} {
			h.Write(fmt.Appendf(nil, "%q", string([]rune(field)))) // JSON replaces invalid UTF-8 in the same way.
		}
	}
	if len(s.Data) > 0 {
		if err := json.NewEncoder(h).Encode(s.Data); err != nil {
			h.Write([]byte(err.Error())) // Such a snapshot cannot be stored either.
		}
	}
	return hex.EncodeToString(h.Sum(nil)[:8])
}

// ReleaseEpochs returns the epoch of each slot's stored release. It leaves out the slots that have none.
func (b *Barrier) ReleaseEpochs(ctx context.Context, tx *sql.Tx, slots []int) (map[int]int64, error) {
	epochs := map[int]int64{}
	err := bulk.Select(ctx, tx, b.fences, "SELECT slot, epoch FROM "+b.beside("released")+" WHERE let_go = 0 AND slot "+bulk.Keys, nil, distinctSlots(slots), func(rows *sql.Rows) error {
		var at SlotEpoch
		err := rows.Scan(&at.Slot, &at.Epoch)
		epochs[at.Slot] = max(epochs[at.Slot], at.Epoch)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("read the releases of %d slots: %w", len(slots), err)
	}
	return epochs, nil
}
