package main

import (
	"context"
	"errors"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/journal"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// fill writes committed transactions whose payloads were trimmed, like most rows of a month-old journal.
func fill(ctx context.Context, url string, rows int) (err error) {
	j, err := journal.Open(ctx, url)
	if err != nil {
		return err
	}
	if err := j.Close(); err != nil {
		return err
	}
	conn, err := pgx.Connect(ctx, url)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, conn.Close(ctx)) }()

	// Building the secondary indexes afterwards is several times faster.
	var drop, create string
	if err := conn.QueryRow(ctx, `SELECT string_agg('DROP INDEX ' || indexname, ';'), string_agg(indexdef, ';') FROM pg_indexes
		WHERE tablename = 'lockstep_journal' AND indexdef NOT LIKE '%UNIQUE%'`).Scan(&drop, &create); err != nil {
		return err
	}
	if _, err := conn.Exec(ctx, drop); err != nil {
		return err
	}
	columns := []string{"gid", "slot", "mode", "phase", "body", "begun_at", "decided_at", "finished_at",
		"decision_seq", "decision_epoch", "decision_chain", "finish_seq", "finish_epoch", "finish_chain"}
	first, epoch, chain := time.Now().UnixMilli()-int64(rows), int64(slot.Initial(2)), make([]byte, len(record.Chain{}))
	var events [slot.Count]int64
	if _, err := conn.CopyFrom(ctx, pgx.Identifier{"lockstep_journal"}, columns, pgx.CopyFromSlice(rows, func(i int) ([]any, error) {
		at := first + int64(i)
		gid := slot.NewGid(time.UnixMilli(at), nil)
		n := slot.Of(gid)
		events[n] += 2
		return []any{[]byte(gid), n, int16(txn.ModeTCC), int16(txn.PhaseCommitted), 0, at, at, at, events[n] - 1, epoch, chain, events[n], epoch, chain}, nil
	})); err != nil {
		return err
	}
	for _, statement := range []string{create, "VACUUM ANALYZE lockstep_journal", "CHECKPOINT"} {
		if _, err := conn.Exec(ctx, statement); err != nil {
			return err
		}
	}
	return nil
}
