package journal

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"

	"github.com/lockstep-tx/lockstep/region/format"
	"github.com/lockstep-tx/lockstep/region/sqlrows"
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
	// Only one of several databases has a position.
	partIndex = 6
	partCount = 7
	// partNonce tells a split's target, or a replacement, from any other database in its position.
	partNonce = 9
	// A split's targets have these.
	partCopying = 8
	// partSoleSuccessor is set in a source that was split before there were generations.
	partSoleSuccessor = 10
	partGeneration    = 11
	partStage         = 12
	// A split's source 0 has its targets' nonces from here on. See successorPart.
	partSuccessors = 1000

	positionRows = "origin = -1 AND part IN (6, 7)"

	offsetColumns = "lockstep_offset (origin, part, next_offset)"
)

// Identity ties a journal to one region's etcd.
type Identity struct {
	// ID is 0 until a coordinator assigns it.
	ID int64
	// Paired means that an etcd has recorded the ID.
	Paired bool
	// Conflict says why several databases are not one journal, or is empty. With a conflict, ID is 0, until PairIdentity or a Replacement.
	Conflict string
}

// Identity returns the database's identity. It fails if the database has another position.
func (j *database) Identity(ctx context.Context) (Identity, error) {
	parts, err := j.completeParts(ctx)
	return Identity{ID: parts[partID], Paired: parts[partPaired] != 0}, err
}

// completeParts reads the identity, and refuses an incomplete copy.
func (j *database) completeParts(ctx context.Context) (map[int]int64, error) {
	parts, err := j.identityParts(ctx, j.read, "lockstep_offset")
	if err == nil && parts[partCopying] != 0 {
		err = fmt.Errorf("the journal at %s is an incomplete copy; repeat lockstep journal split", j.where)
	}
	return parts, err
}

func (j *database) identityParts(ctx context.Context, q querierRows, table string) (_ map[int]int64, err error) {
	parts, err := sqlrows.Map[int, int64](ctx, q, j.d.bind("SELECT part, next_offset FROM "+table+" WHERE origin = ?"), identityOrigin)
	if err != nil {
		return nil, fmt.Errorf("read the identity of the journal at %s: %w", j.where, err)
	}
	return parts, j.checkPosition(parts)
}

func (j *database) identityFormat() format.Format {
	if j.count > 1 {
		return format.ShardIdentity
	}
	return format.Identity
}

// checkPosition refuses a database that has other slots than its place in the list says. Their gids would look new.
func (j *database) checkPosition(parts map[int]int64) error {
	index, count := int(parts[partIndex]), int(parts[partCount])
	version, hasVersion := parts[partVersion]
	switch {
	case count != 0 && (index != j.index || count != j.count):
		return fmt.Errorf("%s is listed as journal database %d of %d, but it was created as number %d of %d; no transaction was changed. "+
			"List each database once, in the original order, in --journal-databases; see docs/scaling.md", j.where, j.index, j.count, index, count)
	case !hasVersion:
		return nil
	case j.count > 1 && version == int64(format.Identity.Version):
		return j.errWhole()
	}
	return j.identityFormat().Check("table lockstep_offset", int(version))
}

func (j *database) errWhole() error {
	return fmt.Errorf("%s has a whole journal, so it cannot be one of several databases; nothing was changed in it. "+
		"Check the address. A journal is spread by copying it to empty databases with lockstep journal split; see docs/scaling.md", j.where)
}

// The values of writeIdentity's onConflict.
const (
	keepStored    = "next_offset = lockstep_offset.next_offset"
	replaceStored = "next_offset = new(next_offset)"
)

// writeIdentity stores parts of the identity. One of several databases gets its position in the same SQL transaction.
func (j *database) writeIdentity(ctx context.Context, parts map[int]int64, onConflict string) error {
	return j.changeIdentity(ctx, onConflict, func(map[int]int64) (map[int]int64, error) { return parts, nil })
}

// changeIdentity is writeIdentity for parts that depend on the stored ones, which cannot change meanwhile.
func (j *database) changeIdentity(ctx context.Context, onConflict string, change func(stored map[int]int64) (map[int]int64, error)) error {
	version := [][]any{{identityOrigin, partVersion, int64(j.identityFormat().Version)}}
	return j.noteAnd(ctx, offsetColumns, "origin, part", keepStored, version, func(tx *sql.Tx) error { // That row is now locked.
		stored, err := j.identityParts(ctx, tx, "lockstep_offset")
		if err == nil && j.count > 1 && stored[partCount] == 0 {
			err = j.takePosition(ctx, tx)
		}
		if err != nil {
			return err
		}
		parts, err := change(stored)
		if err != nil {
			return err
		}
		var rows [][]any
		for part, value := range parts {
			rows = append(rows, []any{identityOrigin, part, value})
		}
		return j.put(ctx, tx, offsetColumns, "origin, part", onConflict, rows)
	})
}

func (j *database) takePosition(ctx context.Context, tx *sql.Tx) error {
	var one int
	if err := tx.QueryRowContext(ctx, "SELECT 1 FROM lockstep_journal LIMIT 1").Scan(&one); !errors.Is(err, sql.ErrNoRows) {
		return cmp.Or(err, j.errWhole()) // A seed and the baseline release leave rows without an identity.
	}
	if err := j.markVersion(ctx, tx, versionSpread); err != nil {
		return err
	}
	return j.put(ctx, tx, offsetColumns, "origin, part", "", [][]any{{identityOrigin, partIndex, j.index}, {identityOrigin, partCount, j.count}})
}

// Turn returns the highest number given to SetTurn, or 0.
func (j *database) Turn(ctx context.Context) (int64, error) {
	parts, err := j.Offsets(ctx, identityOrigin)
	return parts[partTurn], err
}

// SetTurn stores the number of the stores' turn. An etcd with a higher number shows that the journal went back.
func (j *database) SetTurn(ctx context.Context, number int64) error {
	const higher = "next_offset = CASE WHEN lockstep_offset.next_offset < new(next_offset) THEN new(next_offset) ELSE lockstep_offset.next_offset END"
	return j.note(ctx, offsetColumns, "origin, part", higher, [][]any{{identityOrigin, partTurn, number}})
}

// CheckWritable commits a small write, and checks that the transaction table can be written.
func (j *database) CheckWritable(ctx context.Context) error {
	return j.noteAnd(ctx, offsetColumns, "origin, part", "next_offset = new(next_offset)", [][]any{{identityOrigin, partProbe, time.Now().UnixMilli()}},
		func(tx *sql.Tx) error {
			_, err := tx.ExecContext(ctx, "UPDATE lockstep_journal SET body = body WHERE 1 = 0")
			return err
		})
}
