package journal

import (
	"context"
	"database/sql"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

// This file has the cheap queries with which a drift scan chooses the times that it compares.

const finishedWithin = " WHERE body = 1 AND finished_at >= ? AND finished_at < ?"

// The columns of dialect.checksums. They cover the same columns as printOf.
const (
	postgresChecksums = `finished_at / 1000, count(*) + sum(hash_array_extended(ARRAY[gid, decision_chain, finish_chain, closed, progress],
		hash_array_extended(ARRAY[slot, mode, phase, begun_at, decided_at, finished_at, decision_seq, decision_epoch, finish_seq, finish_epoch], 0)) >> 24)`
	mysqlChecksums = `finished_at DIV 1000, CAST(count(*) + sum(crc32(concat_ws(',', gid, decision_chain, finish_chain, closed, progress,
		slot, mode, phase, begun_at, decided_at, finished_at, decision_seq, decision_epoch, finish_seq, finish_epoch))) AS SIGNED)`
)

// Checksums returns a checksum of the rows of each Unix second in which any finished in [from, to), in Unix milliseconds.
// A server computes them itself, so they cost much less than Sums. Equal rows have different checksums in different kinds of databases.
func (j *database) Checksums(ctx context.Context, from, to int64) (sums map[int64]int64, err error) {
	if j.d.checksums == "" {
		sums = map[int64]int64{}
		err = j.window(ctx, from, to, -1, func(r *engine.Row, p Print) { sums[r.FinishedAt/1000] += 1 + int64(binary.BigEndian.Uint32(p[:])) })
	} else {
		sums, err = j.serverChecksums(ctx, from, to)
	}
	if err != nil {
		return nil, fmt.Errorf("checksums of the journal at %s: %w", j.where, err)
	}
	return sums, nil
}

func (j *database) serverChecksums(ctx context.Context, from, to int64) (map[int64]int64, error) {
	return sqlrows.Map[int64, int64](ctx, j.read, j.d.bind("SELECT "+j.d.checksums+" FROM lockstep_journal"+j.d.byFinish+finishedWithin+" GROUP BY 1"), from, to)
}

// Reach returns the time at which the newest transactions of [from, to) begin, or from if there are fewer than that many.
func (j *database) Reach(ctx context.Context, from, to int64, transactions int) (int64, error) {
	query := "SELECT finished_at FROM lockstep_journal" + j.d.byFinish + finishedWithin + " ORDER BY finished_at DESC LIMIT 1 OFFSET ?"
	err := j.read.QueryRowContext(ctx, j.d.bind(query), from, to, transactions-1).Scan(&from)
	if err != nil && !errors.Is(err, sql.ErrNoRows) {
		return 0, fmt.Errorf("find the newest %d transactions of the journal at %s: %w", transactions, j.where, err)
	}
	return from, nil
}

// TrimmedBefore returns the time just after the newest transaction that has only its outcome left, or 0 if there is none.
func (j *database) TrimmedBefore(ctx context.Context) (before int64, _ error) {
	query := "SELECT finished_at + 1 FROM lockstep_journal" + j.d.byFinish + " WHERE body = 0 AND finished_at IS NOT NULL ORDER BY finished_at DESC LIMIT 1"
	if err := j.read.QueryRowContext(ctx, query).Scan(&before); err != nil && !errors.Is(err, sql.ErrNoRows) {
		return 0, fmt.Errorf("find the newest trimmed transaction of the journal at %s: %w", j.where, err)
	}
	return before, nil
}
