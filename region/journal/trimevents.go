package journal

import (
	"context"
	"fmt"
)

// keepCarried keeps a transaction's row while a carry event of it exists. A carry without a finished row counts as a live
// transaction, which a forced failover would run again.
const keepCarried = " AND NOT EXISTS (SELECT 1 FROM lockstep_event e WHERE e.slot = lockstep_journal.slot AND e.kind = 3 AND e.gid = lockstep_journal.gid)"

// trimEvents applies Trim's two cutoffs to carry events and settled divergence. Seals are kept: they order a slot's epochs.
func (j *database) trimEvents(ctx context.Context, bodies, rows int64, limit int) (int, error) {
	const (
		eventKey = "origin, slot, seq"
		// Another region may finish a carried transaction before Kafka has the carry.
		keepUnpublished = " AND (SELECT 1 FROM " + ownChains +
			" WHERE a.origin = lockstep_event.origin AND a.slot = lockstep_event.slot AND lockstep_event.seq > coalesce(p.seq, 0) LIMIT 1) IS NULL"
		// The scalar subquery makes every database start from the few events, not from the many transactions.
		finishedBefore = "kind = 3 AND (SELECT finished_at FROM lockstep_journal WHERE lockstep_journal.gid = lockstep_event.gid" + keepUnread + ") < ?" + keepUnpublished
		// A settlement stays as long as its transaction, because it may overrule the transaction's row.
		settledBefore = "settled_at > 0 AND settled_at < ? AND (SELECT 1 FROM lockstep_journal t WHERE t.gid = lockstep_divergence.gid) IS NULL"
	)
	total := 0
	for _, step := range []struct {
		change, table, key, condition string
		cutoff                        int64
	}{
		{"DELETE FROM %s", "lockstep_event", eventKey, finishedBefore, rows},
		{"UPDATE %s SET body = substr(body, 1, 0)", "lockstep_event", eventKey, "length(lockstep_event.body) > 0 AND " + finishedBefore, bodies},
		{"DELETE FROM %s", "lockstep_divergence", "id", settledBefore, rows},
	} {
		where := step.condition + " LIMIT ?"
		if j.d != mysqlDialect {
			where = fmt.Sprintf("(%[1]s) IN (SELECT %[1]s FROM %s WHERE %s)", step.key, step.table, where)
		}
		statement := j.d.bind(fmt.Sprintf(step.change, step.table) + " WHERE " + where)
		n, err := j.trim(ctx, limit, func(chunk int) (int64, error) {
			return affected(j.write.ExecContext(ctx, statement, step.cutoff, chunk))
		})
		if total += n; err != nil {
			return total, err
		}
	}
	return total, nil
}
