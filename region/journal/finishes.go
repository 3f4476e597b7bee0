package journal

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

// Finish locates a transaction's finish event.
type Finish struct{ Epoch, Seq uint64 }

// Finishes returns the finish events of the given transactions. Unknown and unfinished transactions are left out.
func (j *database) Finishes(ctx context.Context, gids []string) (map[string]Finish, error) {
	out := make(map[string]Finish, len(gids))
	for chunk := range slices.Chunk(gids, statementRows) {
		if err := j.readFinishes(ctx, chunk, out); err != nil {
			return nil, fmt.Errorf("read finished transactions in the journal at %s: %w", j.where, err)
		}
	}
	return out, nil
}

func (j *database) readFinishes(ctx context.Context, gids []string, out map[string]Finish) error {
	args := make([]any, len(gids))
	for i, gid := range gids {
		args[i] = []byte(gid)
	}
	return sqlrows.Each(ctx, j.read, j.d.bind("SELECT gid, phase, COALESCE(finish_epoch, 0), COALESCE(finish_seq, 0) FROM lockstep_journal "+
		"WHERE finished_at IS NOT NULL AND gid IN (?"+strings.Repeat(", ?", len(gids)-1)+")"), args, func(rows *sql.Rows) error {
		var gid string
		var phase, epoch, seq int64
		if err := rows.Scan(&gid, &phase, &epoch, &seq); err != nil {
			return err
		}
		if txn.Phase(phase).Finished() {
			out[gid] = Finish{uint64(epoch), uint64(seq)}
		}
		return nil
	})
}
