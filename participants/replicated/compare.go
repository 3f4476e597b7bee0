package replicated

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/region/history"
)

// This file finds and reconciles the accounts in which a replica differs from its home, when their slot's digests differ.

const bucketCount = 4096

func bucketOf(id string) int { return int(crc32.ChecksumIEEE([]byte(id)) % bucketCount) }

func requireOneSlot(in history.Selection) error {
	if len(in.Slots) != 1 || in.Slots[0] < 0 || in.Slots[0] >= barrier.SlotCount {
		return fmt.Errorf("%w: slots: name one slot from 0 to %d", barrier.ErrInvalid, barrier.SlotCount-1)
	}
	return nil
}

// buckets also corrects the slot's digest.
func (s *store) buckets(ctx context.Context, in history.Selection) (map[int]history.Bucket, error) {
	if err := requireOneSlot(in); err != nil {
		return nil, err
	}
	buckets := map[int]history.Bucket{}
	_, err := s.count(ctx, in.Slots, func(id string, term int64) {
		if n := bucketOf(id); term != 0 {
			buckets[n] = history.Bucket{Accounts: buckets[n].Accounts + 1, Digest: buckets[n].Digest + term}
		}
	})
	return buckets, err
}

func (s *store) terms(ctx context.Context, in history.Selection) (map[string]int64, error) {
	if err := requireOneSlot(in); err != nil {
		return nil, err
	}
	slices.Sort(in.Buckets)
	terms := map[string]int64{}
	return terms, s.inSnapshot(ctx, func(tx *sql.Tx) error {
		return s.eachRecord(ctx, tx, in.Slots[0], "", func(id string, stored storedRecord) {
			if _, wanted := slices.BinarySearch(in.Buckets, bucketOf(id)); wanted {
				terms[id] = s.storedTerm(id, stored)
			}
		})
	})
}

// recordSet is history.Import.Records. An unusable record is nil.
type recordSet struct {
	Fields  fields             `json:"fields"`
	Records map[string]*record `json:"records"`
	// PayloadFields has each account's payloadFields.
	PayloadFields map[string]map[string]int `json:"payload_fields"`
}

// exportRecords also stores each record in the present encoding of the state, so that its term equals that of its import.
func (s *store) exportRecords(ctx context.Context, in history.Selection) (recordSet, error) {
	out := recordSet{Fields: s.fields, Records: map[string]*record{}, PayloadFields: map[string]map[string]int{}}
	ids := slices.Compact(slices.Sorted(slices.Values(in.Accounts)))
	return out, s.barrier.Fenced(ctx, nil, nil, func(ctx context.Context, tx *sql.Tx) error {
		b := s.newBatch(tx)
		if err := b.load(ctx, ids, false); err != nil {
			return err
		}
		for _, id := range ids {
			out.Records[id] = nil
			a := b.accounts[id]
			if b.failures[id] != nil || a.Unverified {
				continue
			}
			if err := s.table.normalize(&a.Opening, &a.Settled); err != nil {
				return fmt.Errorf("account %q: %w", id, err)
			}
			a.changed = a.record != a.stored
			out.Records[id] = &a.record
			var err error
			if out.PayloadFields[id], err = a.payloadFields(ctx); err != nil {
				return err
			}
		}
		return b.write(ctx)
	})
}

func (s *store) importRecords(ctx context.Context, in history.Import) (map[string]history.Difference, error) {
	var source recordSet
	if err := json.Unmarshal(in.Records, &source); err != nil {
		return nil, fmt.Errorf("%w: records: %w", barrier.ErrInvalid, err)
	}
	differences := map[string]history.Difference{}
	return differences, s.barrier.AtReplica(ctx, []int{in.Slot}, func(tx *sql.Tx) error {
		clear(differences)
		for _, id := range slices.Sorted(maps.Keys(source.Records)) {
			if barrier.SlotOf(id) != in.Slot {
				return fmt.Errorf("%w: account %q is not in slot %d", barrier.ErrInvalid, id, in.Slot)
			}
			cause := s.takeState(ctx, tx, id, source)
			differs, ok := errors.AsType[postingsDiffer](cause)
			if cause == nil {
				continue
			} else if !ok && !unusable(cause) && !errors.Is(cause, errUnknownField) {
				return cause
			}
			differences[id] = history.Difference{Cause: cause.Error(), Ahead: differs.local.Postings > differs.source.Postings}
			if !in.Block {
				continue
			}
			if err := s.barrier.Isolate(ctx, tx, id, func() error { return cause }); err != nil {
				return err
			}
		}
		return nil
	})
}

func (s *store) takeState(ctx context.Context, tx *sql.Tx, id string, set recordSet) error {
	source := set.Records[id]
	if source == nil {
		return fmt.Errorf("in its home, account %q %w", id, errDamaged)
	}
	if err := s.receiveRecord(ctx, tx, id, source); err != nil {
		return err
	}
	return s.update(ctx, tx, id, func(a *account) error {
		if err := a.requirePayloadFieldsIn(ctx, *source, set.PayloadFields[id]); err != nil {
			return err
		}
		return a.follow(ctx, *source, set.Fields)
	})
}

// receiveRecord normalizes another region's record, and makes sure that the account has a record here.
func (s *store) receiveRecord(ctx context.Context, tx *sql.Tx, id string, source *record) error {
	if err := s.requireKnownFields(id, source.Opening, source.Settled); err != nil {
		return err
	}
	if err := s.table.normalize(&source.Opening, &source.Settled); err != nil {
		return err
	}
	return s.ensureRecord(ctx, tx, id, *source)
}

// follow takes over the state of the account's home, whose type has the known fields.
func (a *account) follow(ctx context.Context, source record, known fields) error {
	if a.Posted != source.Posted && a.Settled != source.Settled {
		return postingsDiffer{a.id, a.record, source}
	}
	if err := a.requireFieldsIn(known); err != nil {
		return err
	}
	return a.reset(ctx, source.Opening, source.Settled)
}

type postingsDiffer struct {
	id            string
	local, source record
}

func (d postingsDiffer) Error() string {
	return fmt.Sprintf("account %q has different postings in the two regions, %d in the source and %d in the target; run `lockstep drift run`",
		d.id, d.source.Postings, d.local.Postings)
}
