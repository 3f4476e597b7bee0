package journal

import (
	"context"
	"database/sql"
	"errors"
	"os"
	"time"

	"github.com/lockstep-tx/lockstep/region/format"
)

// The identity is stored in lockstep_offset under an origin that no region has. It needs no DDL, and older releases ignore it.
const (
	identityOrigin = -1

	partVersion = 0
	partID      = 1
	partPaired  = 2
	partProbe   = 3
	partTurn    = 4
	partSeeding = 5

	offsetColumns = "lockstep_offset (origin, part, next_offset)"
)

// Identity ties a journal to one region's etcd.
type Identity struct {
	// ID is 0 until a coordinator assigns it.
	ID int64
	// Paired means that an etcd has recorded the ID.
	Paired bool
}

// Identity returns the journal's identity.
func (j *Journal) Identity(ctx context.Context) (Identity, error) {
	parts, err := j.Offsets(ctx, identityOrigin)
	if version, ok := parts[partVersion]; err == nil && ok {
		err = format.Identity.Check("table lockstep_offset", int(version))
	}
	return Identity{ID: parts[partID], Paired: parts[partPaired] != 0}, err
}

// ReadIdentity returns the identity of the journal at url without creating or migrating it.
func ReadIdentity(ctx context.Context, url string) (id Identity, err error) {
	a, err := parseAddress(url)
	if err != nil {
		return id, err
	}
	if _, err := os.Stat(a.file); a.file != "" && errors.Is(err, os.ErrNotExist) {
		return id, nil
	}
	j := &Journal{where: a.where}
	defer func() { err = errors.Join(err, j.Close()) }()
	if err := j.connect(ctx, a); err != nil {
		return id, err
	}
	if id, err = j.Identity(ctx); err != nil && j.d.noTable(err) {
		return Identity{}, nil
	}
	return id, err
}

// InitIdentity assigns id unless the journal already has an ID.
func (j *Journal) InitIdentity(ctx context.Context, id int64) error {
	return j.writeIdentity(ctx, id, 0, "next_offset = lockstep_offset.next_offset")
}

// PairIdentity sets the ID and notes that an etcd has recorded it.
func (j *Journal) PairIdentity(ctx context.Context, id int64) error {
	return j.writeIdentity(ctx, id, 1, "next_offset = new(next_offset)")
}

func (j *Journal) writeIdentity(ctx context.Context, id, paired int64, onConflict string) error {
	return j.note(ctx, offsetColumns, "origin, part", onConflict, [][]any{
		{identityOrigin, partVersion, int64(format.Identity.Version)}, {identityOrigin, partID, id}, {identityOrigin, partPaired, paired},
	})
}

// Turn returns the highest number given to SetTurn, or 0.
func (j *Journal) Turn(ctx context.Context) (int64, error) {
	parts, err := j.Offsets(ctx, identityOrigin)
	return parts[partTurn], err
}

// SetTurn stores the number of the stores' turn. An etcd with a higher number shows that the journal went back.
func (j *Journal) SetTurn(ctx context.Context, number int64) error {
	const higher = "next_offset = CASE WHEN lockstep_offset.next_offset < new(next_offset) THEN new(next_offset) ELSE lockstep_offset.next_offset END"
	return j.note(ctx, offsetColumns, "origin, part", higher, [][]any{{identityOrigin, partTurn, number}})
}

// CheckWritable commits a small write, and checks that the transaction table can be written.
func (j *Journal) CheckWritable(ctx context.Context) error {
	return j.noteAnd(ctx, offsetColumns, "origin, part", "next_offset = new(next_offset)", [][]any{{identityOrigin, partProbe, time.Now().UnixMilli()}},
		func(tx *sql.Tx) error {
			_, err := tx.ExecContext(ctx, "UPDATE lockstep_journal SET body = body WHERE 1 = 0")
			return err
		})
}
