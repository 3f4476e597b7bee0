//go:build servers

package ledger_test

import (
	"testing"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/ledger"
)

func TestALargeLedgerIsNotIndexedAtStartupAndStillMoves(t *testing.T) {
	from, to := newSurvivor(t, openServer(t, barrier.PostgreSQL)), newSurvivor(t, openServer(t, barrier.PostgreSQL))
	from.wallet("ann", 100)
	_, err := from.db.Exec("DROP INDEX " + from.prefix + "account_slot; INSERT INTO " + from.prefix + `account (id, shard, currency, mode, shards, overdraft, state)
		SELECT '{other}' || n, 0, 'CNY', 'direct', 0, 'none', 'open' FROM generate_series(1, 100000) n`)
	if err == nil {
		err = ledger.Migrate(ctx, from.db, from.dialect, from.options)
	}
	if err != nil {
		t.Fatal(err)
	}
	var indexed bool
	if err := from.db.QueryRow("SELECT to_regclass($1) IS NOT NULL", from.prefix+"account_slot").Scan(&indexed); err != nil || indexed {
		t.Fatalf("indexed: %v (%v)", indexed, err)
	}
	move(from, to, "ann")
	to.want(200, "", "/pay", "after", "try", "ann", 100, taken)
}
