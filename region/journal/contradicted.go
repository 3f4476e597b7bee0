package journal

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

const (
	// slotWhole is from how many gids of a slot on all is read that is decided there and not finished: whoever takes a slot asks for all
	// that it has open.
	slotWhole = 20
	// gidsAtOnce bounds the gids of one statement: SQLite's driver finds n parameters in n² steps.
	gidsAtOnce = 50
)

// Contradicted is engine.Journal's. A row counts where its chains prove it: one that was changed behind the journal's back contradicts
// nobody.
func (j *database) Contradicted(ctx context.Context, closed map[txn.Gid][]byte) ([]txn.Gid, error) {
	differ, err := j.differing(ctx, closed)
	if err != nil {
		return nil, fmt.Errorf("compare %d records with the journal at %s: %w", len(closed), j.where, err)
	}
	var out []txn.Gid
	for _, gid := range differ {
		row, err := j.Row(ctx, gid)
		if err != nil {
			return nil, err
		}
		if row == nil || row.Finish.Seq != 0 {
			continue
		}
		sound, err := j.Sound(ctx, row)
		if err != nil {
			return nil, err
		}
		if sound {
			out = append(out, gid)
		}
	}
	return out, nil
}

// differing gives those of the gids, sorted, whose decision here has another closed part.
func (j *database) differing(ctx context.Context, closed map[txn.Gid][]byte) (out []txn.Gid, err error) {
	by := map[int][]txn.Gid{}
	for gid := range closed {
		n := slot.Of(string(gid))
		by[n] = append(by[n], gid)
	}
	var few []txn.Gid
	for n, gids := range by {
		if len(gids) < slotWhole {
			few = append(few, gids...)
			continue
		}
		if out, err = j.differ(ctx, out, closed, "slot = ?", n); err != nil {
			return nil, err
		}
	}
	for part := range slices.Chunk(few, gidsAtOnce) {
		args := make([]any, len(part))
		for i, gid := range part {
			args[i] = []byte(gid)
		}
		if out, err = j.differ(ctx, out, closed, "gid IN (?"+strings.Repeat(", ?", len(part)-1)+")", args...); err != nil {
			return nil, err
		}
	}
	slices.Sort(out)
	return out, nil
}

func (j *database) differ(ctx context.Context, out []txn.Gid, closed map[txn.Gid][]byte, where string, args ...any) ([]txn.Gid, error) {
	var gid, body sql.RawBytes
	err := sqlrows.Each(ctx, j.read, j.d.bind("SELECT gid, closed FROM lockstep_journal WHERE "+where+" AND finish_seq IS NULL"), args, func(rows *sql.Rows) error {
		if err := rows.Scan(&gid, &body); err != nil {
			return err
		}
		if theirs, asked := closed[txn.Gid(gid)]; asked && string(theirs) != string(body) {
			out = append(out, txn.Gid(gid))
		}
		return nil
	})
	return out, err
}
