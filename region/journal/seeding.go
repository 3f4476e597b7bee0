package journal

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// Seeding advances a running journal to another region's positions, past events that have expired. Its region must own no slot.
//
// Call BeginSeed, Add for each page of the source's rows, and Finish. No position rises before Finish, so a seed that was
// interrupted can begin again. It is not safe for concurrent use.
type Seeding struct {
	j     *Journal
	parts []*databaseSeeding
}

// databaseSeeding is a Seeding's work in one database.
type databaseSeeding struct {
	j     *database
	own   int
	seals map[int][]slot.Seal
	// ends has the goal by origin and slot.
	ends map[int]map[int]Mark
	// open has the transactions that are decided and unfinished at the goal.
	open map[txn.Gid]bool
	// carried has the source's row, if any, of each transaction with a carry.
	carried map[txn.Gid][]SeedRow
}

// SeedUnfinished reports whether a seed has begun and not finished.
func (j *database) SeedUnfinished(ctx context.Context) (bool, error) {
	parts, err := j.Offsets(ctx, identityOrigin)
	return parts[partSeeding] != 0, err
}

// BeginSeed moves the events past forced seals to the divergence record. seals has all of the arbiter's, oldest first.
// They must be read after the goal, and the source must not have been failed over by then.
func (j *database) BeginSeed(ctx context.Context, own int, goal SeedState, seals map[int][]slot.Seal) (*databaseSeeding, error) {
	s := &databaseSeeding{j: j, own: own, seals: seals, ends: map[int]map[int]Mark{}, open: map[txn.Gid]bool{}, carried: map[txn.Gid][]SeedRow{}}
	unapplied := map[[2]int]uint64{}
	for _, end := range goal.Ends {
		if !j.has(end.Slot) {
			continue
		}
		if err := s.aimAt(end); err != nil {
			return nil, err
		}
		unapplied[[2]int{end.Origin, end.Slot}] = 0
	}
	for _, e := range goal.Events {
		if e.Kind == record.KindCarry {
			s.carried[e.Gid] = nil
		}
	}
	// Each read queues behind the retries of every slot's hand-back.
	if err := s.eachForced(slot.Count, func(n int, seal *slot.Seal) error { return s.cutAt(ctx, n, seal) }); err != nil {
		return nil, err
	}
	if err := j.SetApplied(ctx, unapplied); err != nil { // Trim then keeps the new rows until Finish.
		return nil, err
	}
	return s, s.write(ctx, func(tx *sql.Tx, _ []*Mark) error { return s.setUnfinished(ctx, tx, 1) })
}

func (s *databaseSeeding) setUnfinished(ctx context.Context, tx *sql.Tx, value int64) error {
	return s.j.put(ctx, tx, offsetColumns, "origin, part", "next_offset = new(next_offset)", [][]any{{identityOrigin, partSeeding, value}})
}

// aimAt gives a position without an epoch the lowest possible one. A later cut would otherwise take it back to an old seal.
func (s *databaseSeeding) aimAt(end Mark) error {
	if end.Epoch != 0 && past(s.seals[end.Slot], &record.Event{Epoch: end.Epoch, Head: end.Head}) != nil {
		return fmt.Errorf("the source has not cut slot %d back to its seal yet", end.Slot)
	}
	for _, seal := range s.seals[end.Slot] {
		if seal.Epoch.Region() == end.Origin && seal.Seq < end.Head.Seq {
			end.Epoch = max(end.Epoch, uint64(seal.Epoch.Next(end.Origin)))
		}
	}
	if s.ends[end.Origin] == nil {
		s.ends[end.Origin] = map[int]Mark{}
	}
	s.ends[end.Origin][end.Slot] = end
	return nil
}

// eachForced visits each slot's forced seals in order.
func (s *databaseSeeding) eachForced(slotsAtOnce int, visit func(n int, seal *slot.Seal) error) error {
	var slots errgroup.Group
	slots.SetLimit(slotsAtOnce)
	for n := range slot.Count {
		slots.Go(func() error {
			for _, seal := range s.seals[n] {
				if !s.j.has(n) || !seal.Forced || slot.Overtaken(s.seals[n], seal) {
					continue
				}
				if err := visit(n, &seal); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return slots.Wait()
}

func (s *databaseSeeding) cutAt(ctx context.Context, n int, seal *slot.Seal) error {
	if !s.includes(n, uint64(seal.Epoch), seal.Seq) {
		return fmt.Errorf("the source has not reached the seal of slot %d at epoch %d yet", n, seal.Epoch)
	}
	isPast, err := s.j.hasPast(ctx, seal.Epoch.Region(), n, seal)
	if isPast {
		_, err = s.j.Cut(ctx, n, *seal)
	}
	return err
}

// includes reports whether an event is at or before the goal.
func (s *databaseSeeding) includes(n int, epoch, seq uint64) bool {
	return seq <= s.ends[slot.Epoch(epoch).Region()][n].Head.Seq
}

// write runs an SQL transaction that has locked the watermarks of the goal's chains.
func (s *databaseSeeding) write(ctx context.Context, work func(*sql.Tx, []*Mark) error) error {
	err := s.j.retry(ctx, func(int) error {
		return s.j.inTx(ctx, func(tx *sql.Tx) error {
			var locked []*Mark
			for _, origin := range slices.Sorted(maps.Keys(s.ends)) {
				marks, err := s.j.lockMarks(ctx, tx, origin, slices.Sorted(maps.Keys(s.ends[origin])))
				if err != nil {
					return err
				}
				locked = slices.AppendSeq(locked, maps.Values(marks))
			}
			if slices.ContainsFunc(locked, func(m *Mark) bool { return m.Frozen > 0 && !sealKnown(s.seals[m.Slot], m.Origin, m.Frozen) }) {
				return errors.New("another failover has begun, and its seals may precede the source's positions")
			}
			return work(tx, locked)
		})
	})
	if err != nil {
		return fmt.Errorf("seed the journal at %s: %w", s.j.where, err)
	}
	return nil
}

// Finish raises the positions to the goal, including the applied ones. The participants must have every effect up to there.
// latest is the source's state after its last page. Trim deletes a carry before its row, so Add has seen the rows of its carries.
func (s *databaseSeeding) Finish(ctx context.Context, latest SeedState) error {
	for _, raw := range latest.Overrulings {
		committed, err := record.Decode(raw)
		if err == nil && s.j.has(slotOfGid(committed.State.Gid)) {
			err = s.j.Overrule(ctx, committed)
		}
		if err != nil {
			return fmt.Errorf("copy a settlement: %w", err)
		}
	}
	events := slices.DeleteFunc(slices.Clone(latest.Events), func(e record.Event) bool { return !s.includes(e.Slot, e.Epoch, e.Head.Seq) })
	expired, err := s.expired(ctx, events)
	if err != nil {
		return fmt.Errorf("list the open transactions in the journal at %s: %w", s.j.where, err)
	}
	return s.write(ctx, func(tx *sql.Tx, marks []*Mark) error {
		if err := s.setAside(ctx, tx, expired); err != nil {
			return err
		}
		// A carry without its finished row would run again, and this journal's Trim may have deleted that row since Add.
		for page := range slices.Chunk(slices.Concat(slices.Collect(maps.Values(s.carried))...), seedPageRows) {
			if err := s.putRows(ctx, tx, page); err != nil {
				return err
			}
		}
		if err := s.j.putEvents(ctx, tx, events); err != nil {
			return err
		}
		if err := s.eachForced(1, func(n int, seal *slot.Seal) error {
			head, err := headOf(seal)
			if err != nil || seal.Epoch.Region() != s.own {
				return err
			}
			return s.j.putCut(ctx, tx, s.own, n, seal, head)
		}); err != nil {
			return err
		}
		if err := s.advance(ctx, tx, marks); err != nil {
			return err
		}
		return s.setUnfinished(ctx, tx, 0)
	})
}

func (s *databaseSeeding) advance(ctx context.Context, tx *sql.Tx, marks []*Mark) error {
	var received, published, applied [][]any
	for _, m := range marks {
		end := s.ends[m.Origin][m.Slot]
		if m.Head.Seq < end.Head.Seq {
			m.Head, m.Epoch = end.Head, max(m.Epoch, end.Epoch)
		}
		m.Stopped = "" // A missing row may have stopped it. Any other conflict stops it again.
		received = append(received, m.values(time.Now().UnixMilli()))
		applied = append(applied, []any{m.Origin, m.Slot, int64(end.Head.Seq)})
		if m.Origin == s.own {
			published = append(published, []any{m.Origin, m.Slot, int64(end.Head.Seq), end.Head.Chain[:]})
		}
	}
	const key = "origin, slot"
	if err := s.j.put(ctx, tx, markTable, key, "epoch = new(epoch), seq = new(seq), chain = new(chain), stopped = new(stopped), updated_at = new(updated_at)", received); err != nil {
		return err
	}
	// No own event follows the goal, because the region owns no slot.
	if err := s.j.put(ctx, tx, "lockstep_published (origin, slot, seq, chain)", key, "seq = new(seq), chain = new(chain)", published); err != nil {
		return err
	}
	return s.j.put(ctx, tx, "lockstep_applied (origin, slot, seq)", key, "seq = CASE WHEN lockstep_applied.seq < new(seq) THEN new(seq) ELSE lockstep_applied.seq END", applied)
}
