package journal

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
)

// Replacement gives a journal a new ID after empty databases have replaced some or all of its own.
//
// The new ID is a hash of the old one and of a nonce in each empty database. Coordinators that start together, or after a crash,
// therefore derive the same ID, and one with another empty database derives a different ID.
type Replacement struct {
	journal *Journal
	old     int64
	// ids and nonces are by position.
	ids, nonces []int64
}

// FindReplacement returns nil unless a database of journal old is empty or was replaced, and none belongs to another journal.
// It writes nothing, and also reads databases that count as down.
func (j *Journal) FindReplacement(ctx context.Context, old int64) (*Replacement, error) {
	r := &Replacement{journal: j, old: old}
	for _, db := range j.all {
		lastRow, err := db.maxOf(ctx, "id", "lockstep_journal") // First, because a replacement gets its ID before any row.
		if err != nil && !db.d.noTable(err) {
			return nil, fmt.Errorf("check whether %s is empty: %w", db.where, err)
		}
		parts, err := db.completeParts(ctx)
		if err != nil && !db.d.noTable(err) {
			return nil, err
		}
		if parts[partID] == 0 && lastRow != 0 { // A seed and the baseline release leave rows without an identity.
			return nil, nil
		}
		r.ids = append(r.ids, parts[partID])
		r.nonces = append(r.nonces, parts[partNonce])
	}
	isIntact := !slices.ContainsFunc(r.ids, func(id int64) bool { return id != old })
	if isIntact || slices.ContainsFunc(r.ids, r.IsForeign) {
		return nil, nil
	}
	return r, nil
}

// ID returns the new ID. It is final once any coordinator has completed Prepare.
func (r *Replacement) ID() int64 {
	hash := sha256.Sum256(fmt.Append(nil, r.old, r.nonces))
	return int64(binary.BigEndian.Uint64(hash[:])>>1) | 1
}

// IsForeign reports whether a store that has recorded id belongs to another journal.
func (r *Replacement) IsForeign(id int64) bool { return id != 0 && id != r.old && id != r.ID() }

// Prepare gives each empty database a nonce, unless it has one. The old journal stays usable.
func (r *Replacement) Prepare(ctx context.Context) error {
	if err := r.journal.requireAll("a replacement"); err != nil {
		return err
	}
	for i, db := range r.journal.all {
		if r.ids[i] != 0 {
			continue
		}
		if err := db.writeIdentity(ctx, map[int]int64{partNonce: rand.Int64() | 1}, keepStored); err != nil {
			return err
		}
		parts, err := db.completeParts(ctx)
		if err != nil {
			return err
		}
		r.nonces[i] = parts[partNonce]
	}
	return nil
}

// Complete gives every database the new ID. Call it once etcd has recorded that ID.
func (r *Replacement) Complete(ctx context.Context) error {
	for i, db := range r.journal.all {
		err := db.changeIdentity(ctx, replaceStored, func(stored map[int]int64) (map[int]int64, error) {
			if r.IsForeign(stored[partID]) || stored[partNonce] != r.nonces[i] {
				return nil, fmt.Errorf("%s has been replaced again, or has joined another journal", db.title())
			}
			return db.pairedParts(r.ID()), nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}
