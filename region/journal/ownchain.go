package journal

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// OwnChain is what the journal has of its region's chain of a slot, before it gets the rest from the other regions.
type OwnChain struct {
	// End is the last event before the first gap. Published events count even if they were trimmed.
	End uint64

	journal      *database
	origin, slot int
	published    record.Head
}

// OwnChain reads the chain of slot n in the seal's region.
func (j *database) OwnChain(ctx context.Context, n int, seal *slot.Seal) (OwnChain, error) {
	c := OwnChain{journal: j, origin: seal.Epoch.Region(), slot: n}
	marks, err := j.marks(ctx, j.read, "SELECT origin, slot, 0, seq, chain, '', 0, 0, 0, 0 FROM lockstep_published WHERE origin = ? AND slot = ?", c.origin, n)
	if len(marks) > 0 {
		c.published = marks[0].Head
	}
	c.End = c.published.Seq
	var events []record.Event
	if err == nil {
		events, _, err = j.chain(ctx, c.origin, n, c.End, seal.Seq)
	}
	if err != nil {
		return c, fmt.Errorf("read the own chain of slot %d in the journal at %s: %w", n, j.where, err)
	}
	for _, e := range events {
		if e.Head.Seq == c.End+1 {
			c.End++
		}
	}
	return c, nil
}

// ReceivedChain is OwnChain for the chain of another region, which ends at its watermark.
func (j *database) ReceivedChain(ctx context.Context, n int, seal *slot.Seal) (OwnChain, error) {
	c := OwnChain{journal: j, origin: seal.Epoch.Region(), slot: n}
	marks, err := j.marks(ctx, j.read, "SELECT origin, slot, epoch, seq, chain, '', 0, 0, 0, 0 FROM lockstep_watermark WHERE origin = ? AND slot = ?", c.origin, n)
	switch {
	case err != nil:
		return c, fmt.Errorf("read the watermark of slot %d in the journal at %s: %w", n, j.where, err)
	case len(marks) == 0:
	case slot.Epoch(marks[0].Epoch) > seal.Epoch:
		return c, fmt.Errorf("slot %d has events of epoch %d, which follows its seal: %w", n, marks[0].Epoch, ErrContradicts)
	default:
		c.published, c.End = marks[0].Head, marks[0].Head.Seq
	}
	return c, nil
}

// At returns the head after event seq. known is false if the event was deleted.
func (c OwnChain) At(ctx context.Context, seq uint64) (head record.Head, known bool, err error) {
	events, _, err := c.journal.chain(ctx, c.origin, c.slot, seq-1, seq)
	switch {
	case err != nil:
		return head, false, fmt.Errorf("read event %d of slot %d in the journal at %s: %w", seq, c.slot, c.journal.where, err)
	case len(events) > 0:
		return events[0].Head, true, nil
	}
	return c.published, seq == c.published.Seq, nil
}

// ResumeOwnChain lets an Applier continue an OwnChain or a ReceivedChain of slot n after the event shared.
//
// forked means that the journal's later events are not those that the seal ends. They move to the divergence record as
// events past the seal, so Cut returns them and their commits are settled. That requires a forced seal.
func (j *database) ResumeOwnChain(ctx context.Context, n int, seal *slot.Seal, shared record.Head, forked bool) error {
	if forked && !seal.Forced {
		return fmt.Errorf("slot %d after event %d: %w", n, shared.Seq, ErrContradicts)
	}
	origin := seal.Epoch.Region()
	err := j.retry(ctx, func(int) error {
		return j.inTx(ctx, func(tx *sql.Tx) error {
			marks, err := j.lockMarks(ctx, tx, origin, []int{n})
			if err != nil {
				return err
			}
			if forked || origin != int(j.own.Load()) {
				if err := requireNotOvertaken(marks[n], seal, shared); err != nil {
					return err
				}
			}
			if forked {
				err = j.removeFork(ctx, tx, n, seal, shared)
			} else {
				err = j.requireNotPublishedPast(ctx, tx, origin, n, shared)
			}
			if err != nil {
				return err
			}
			m := marks[n]
			m.Head, m.Epoch, m.Stopped = shared, 0, ""
			return j.put(ctx, tx, markTable, "origin, slot", "epoch = new(epoch), seq = new(seq), chain = new(chain), stopped = new(stopped), updated_at = new(updated_at)",
				[][]any{m.values(time.Now().UnixMilli())})
		})
	})
	if err != nil {
		return fmt.Errorf("resume the own chain of slot %d after event %d in the journal at %s: %w", n, shared.Seq, j.where, err)
	}
	return nil
}

// ErrOvertaken means that ResumeOwnChain has changed nothing, because the chain has reached its seal in another way.
var ErrOvertaken = errors.New("the chain has advanced meanwhile")

// requireNotOvertaken fails if a seed has taken the locked watermark to the seal or past it since the caller read the chain.
// The events cannot show that, because they may have expired.
func requireNotOvertaken(m *Mark, seal *slot.Seal, shared record.Head) error {
	sealed, err := headOf(seal)
	if err == nil && m.Head != shared && (m.Head == sealed || m.Epoch > uint64(seal.Epoch)) {
		return fmt.Errorf("%w, to event %d", ErrOvertaken, m.Head.Seq)
	}
	return err
}

// requireNotPublishedPast fails if a seed has advanced the chain since its caller read it. The skipped events cannot be fetched again.
func (j *database) requireNotPublishedPast(ctx context.Context, tx *sql.Tx, origin, n int, head record.Head) error {
	var published uint64
	err := tx.QueryRowContext(ctx, j.d.bind("SELECT coalesce(max(seq), 0) FROM lockstep_published WHERE origin = ? AND slot = ?"), origin, n).Scan(&published)
	if err == nil && published > head.Seq {
		return fmt.Errorf("the chain has advanced to event %d meanwhile", published)
	}
	return err
}

// hasReceivedLaterEpoch reports whether a chain's watermark is in an epoch after a seal. m is nil for an own chain, which has a
// watermark only if it was regained or seeded. A seed writes the cut's row too, so that row's lock orders the two.
func (j *database) hasReceivedLaterEpoch(ctx context.Context, tx *sql.Tx, origin, n int, m *Mark, seal *slot.Seal) (bool, error) {
	if m != nil {
		return m.Epoch > uint64(seal.Epoch), nil
	}
	var epoch uint64
	err := tx.QueryRowContext(ctx, j.d.bind("SELECT coalesce(max(epoch), 0) FROM lockstep_watermark WHERE origin = ? AND slot = ?"), origin, n).Scan(&epoch)
	return epoch > uint64(seal.Epoch), err
}

func (j *database) removeFork(ctx context.Context, tx *sql.Tx, n int, seal *slot.Seal, shared record.Head) error {
	origin := seal.Epoch.Region()
	events, _, err := j.chainIn(ctx, tx, origin, n, shared.Seq, math.MaxInt64)
	if err != nil {
		return err
	}
	events = slices.DeleteFunc(events, func(e record.Event) bool { return slot.Epoch(e.Epoch) > seal.Epoch })
	sealed, err := headOf(seal)
	if err != nil {
		return err
	}
	if origin == int(j.own.Load()) && slices.ContainsFunc(events, func(e record.Event) bool { return e.Head == sealed }) {
		return fmt.Errorf("another coordinator has replaced the fork meanwhile, up to the sealed event %d; nothing was removed", seal.Seq)
	}
	if err := j.parkPast(ctx, tx, origin, n, fmt.Sprintf("it is on a fork from event %d, and counts as", shared.Seq+1), seal, events); err != nil {
		return err
	}
	if err := j.takeOut(ctx, tx, origin, n, &slot.Seal{Epoch: seal.Epoch, Seq: shared.Seq}); err != nil {
		return err
	}
	return j.positionsBack(ctx, tx, origin, n, shared)
}
