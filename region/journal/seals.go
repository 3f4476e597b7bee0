package journal

import (
	"context"
	"database/sql"
	"fmt"
	"maps"
	"slices"

	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// SealCheck compares a journal with one seal.
type SealCheck struct {
	// Reached means that the journal has, or has trimmed, the event that the seal names, with the same chain hash.
	Reached bool
	// Ended means that this event is the one with which the owner ended the seal's epoch.
	Ended bool
	// Err is ErrContradicts, or reports a damaged row.
	Err error
}

// CheckSeals is Reached for many slots, with at most two statements on PostgreSQL and nine elsewhere.
func (j *database) CheckSeals(ctx context.Context, seals map[int]*slot.Seal) (map[int]SealCheck, error) {
	checks := make(map[int]SealCheck, len(seals))
	var spans []Span
	for n, seal := range seals {
		if seal == nil || seal.Seq == 0 {
			checks[n] = SealCheck{Reached: seal == nil || seal.Forced}
		} else {
			spans = append(spans, sealSpan(n, seal))
		}
	}
	found, err := j.readSpans(ctx, spans)
	if err != nil {
		return nil, fmt.Errorf("check seals: %w", err)
	}
	absent := map[int]*slot.Seal{}
	for i, span := range spans {
		seal := seals[span.Slot]
		checks[span.Slot] = j.checkSeal(seal, found[i])
		if seal.Forced && checks[span.Slot] == (SealCheck{}) {
			absent[span.Slot] = seal
		}
	}
	return checks, j.checkExpired(ctx, absent, checks)
}

// checkExpired checks forced seals against the chains' positions. Such a seal names a slot's last event, which Trim deletes if
// the slot has been idle for long. A position advances only over events that this journal has had.
func (j *database) checkExpired(ctx context.Context, seals map[int]*slot.Seal, checks map[int]SealCheck) error {
	if len(seals) == 0 {
		return nil
	}
	slots := slices.Sorted(maps.Keys(seals))
	first, last := slots[0], slots[len(slots)-1]
	const positions = `SELECT origin, slot, seq, chain FROM lockstep_watermark WHERE slot BETWEEN ? AND ?
		UNION ALL SELECT origin, slot, seq, chain FROM lockstep_published WHERE slot BETWEEN ? AND ?`
	err := j.eachRow(ctx, positions, []any{first, last, first, last}, func(rows *sql.Rows) error {
		var origin, n int
		var seq uint64
		var chain []byte
		if err := rows.Scan(&origin, &n, &seq, &chain); err != nil {
			return err
		}
		seal := seals[n]
		if seal != nil && seal.Epoch.Region() == origin && (seq > seal.Seq || seq == seal.Seq && slot.SealOf(seal.Epoch, seq, chain).Chain == seal.Chain) {
			checks[n] = SealCheck{Reached: true}
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("read the chains' positions: %w", err)
	}
	return nil
}

func sealSpan(n int, seal *slot.Seal) Span {
	return Span{Origin: seal.Epoch.Region(), Slot: n, After: seal.Seq - 1, Last: seal.Seq}
}

func (j *database) checkSeal(seal *slot.Seal, found spanEvents) SealCheck {
	if found.err != nil || len(found.events) == 0 {
		return SealCheck{Err: found.err}
	}
	e := &found.events[0]
	same := slot.SealOf(seal.Epoch, e.Head.Seq, e.Head.Chain[:]).Chain == seal.Chain
	ended := e.Kind == record.KindSeal && e.Epoch == uint64(seal.Epoch)
	if !same || !seal.Forced && !ended {
		return SealCheck{Err: fmt.Errorf("the journal at %s has a %s of epoch %d where slot %d's seal of epoch %d is: %w", j.where, e.Kind, e.Epoch, e.Slot, seal.Epoch, ErrContradicts)}
	}
	return SealCheck{Reached: true, Ended: ended}
}
