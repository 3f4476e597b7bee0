package journal

import (
	"context"
	"fmt"

	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// SealCheck compares a journal with one seal.
type SealCheck struct {
	// Reached means that the journal has the event that the seal names, with the same chain hash.
	Reached bool
	// Ended means that this event is the one with which the owner ended the seal's epoch.
	Ended bool
	// Err is ErrContradicts, or reports a damaged row.
	Err error
}

// CheckSeals is Reached for many slots, with one statement on PostgreSQL and at most eight elsewhere.
func (j *Journal) CheckSeals(ctx context.Context, seals map[int]*slot.Seal) (map[int]SealCheck, error) {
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
	for i, span := range spans {
		checks[span.Slot] = j.checkSeal(seals[span.Slot], found[i])
	}
	return checks, nil
}

func sealSpan(n int, seal *slot.Seal) Span {
	return Span{Origin: seal.Epoch.Region(), Slot: n, After: seal.Seq - 1, Last: seal.Seq}
}

func (j *Journal) checkSeal(seal *slot.Seal, found spanEvents) SealCheck {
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
