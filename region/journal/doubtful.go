package journal

import (
	"context"
	"database/sql"
	"fmt"

	"github.com/lockstep-tx/lockstep/region/sqlconn"
	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

// doubtfulPositions returns the chains, by origin and slot, whose position in a table is past a cut and is not that of an
// event in the journal. With hashed, the chain's hash must match too.
//
// A cut is kept permanently. Checking only these chains keeps a past failover from adding statements to every later payment.
func doubtfulPositions(ctx context.Context, tx *sql.Tx, table string, hashed bool) (chains [][2]int, err error) {
	// PostgreSQL may answer EXISTS by hashing the whole journal. A scalar subquery probes the index.
	missing := func(event string) string {
		match := "j.slot = c.slot AND j." + event + "_seq = p.seq AND j." + event + "_epoch % 100 = c.origin"
		if hashed {
			match += " AND j." + event + "_chain = p.chain"
		}
		return " AND (SELECT 1 FROM lockstep_journal j WHERE " + match + " LIMIT 1) IS NULL"
	}
	carryOrSeal := "e.origin = c.origin AND e.slot = c.slot AND e.seq = p.seq"
	if hashed {
		carryOrSeal += " AND e.chain = p.chain"
	}
	isDoubtful := "p.seq > c.seq" + missing("finish") + missing("decision") + " AND (SELECT 1 FROM lockstep_event e WHERE " + carryOrSeal + " LIMIT 1) IS NULL"
	chains, err = sqlrows.Collect(sqlconn.Joined(ctx), tx, "SELECT c.origin, c.slot FROM (SELECT origin, slot, min(seq) AS seq FROM lockstep_cut GROUP BY origin, slot) c JOIN "+table+
		" p ON p.origin = c.origin AND p.slot = c.slot WHERE "+isDoubtful, nil,
		func(rows *sql.Rows, chain *[2]int) error { return rows.Scan(&chain[0], &chain[1]) })
	if err != nil {
		return nil, fmt.Errorf("compare %s with the cuts: %w", table, err)
	}
	return chains, nil
}
