//go:build servers

package balance

import (
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/internal/testdb"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
	"github.com/lockstep-tx/lockstep/region/format"
)

func migratedOn(t *testing.T, variable string) *Service {
	address, _ := testdb.OnServer(variable)(t)
	db, d, err := sqldb.Open(t.Context(), address)
	must(t, err)
	t.Cleanup(func() { must(t, db.Close()) })
	s := &Service{options: Options{Format: format.Shop}, db: db, dialect: d}
	must(t, s.migrate(t.Context()))
	return s
}

func TestTheTableIsMigratedAgainOnMySQL(t *testing.T) {
	must(t, migratedOn(t, "LOCKSTEP_TEST_MYSQL_URL").migrate(t.Context()))
}

func TestIdleBuyersCostNoIndexWritesOnPostgreSQL(t *testing.T) {
	db := migratedOn(t, "LOCKSTEP_TEST_POSTGRES_URL").db
	_, err := db.Exec(`INSERT INTO shop_account SELECT 'buyer:{' || n || '}', repeat('x', 200), 'buyer', '', n, '', 0, 0 FROM generate_series(1, 5000) AS n; ANALYZE shop_account`)
	must(t, err)
	tx, err := db.Begin()
	must(t, err)
	defer func() { must(t, tx.Rollback()) }()

	_, err = tx.Exec("UPDATE shop_account SET state = state || 'spent' WHERE owner LIKE '%00'")
	must(t, err)
	var updates, onSamePage, dueEntries int
	must(t, tx.QueryRow("SELECT n_tup_upd, n_tup_hot_upd FROM pg_stat_xact_user_tables WHERE relid = 'shop_account'::regclass").Scan(&updates, &onSamePage))
	if updates != 50 || onSamePage != updates {
		t.Errorf("%d of %d updates were heap-only", onSamePage, updates)
	}

	var plan string
	must(t, tx.QueryRow("SELECT reltuples::int FROM pg_class WHERE oid = 'shop_account_due'::regclass").Scan(&dueEntries))
	must(t, tx.QueryRow("EXPLAIN (FORMAT JSON) SELECT id, state FROM shop_account WHERE due_ms BETWEEN 1 AND $1 AND id > '' ORDER BY id LIMIT 200", 99).Scan(&plan))
	if dueEntries != 0 || !strings.Contains(plan, "shop_account_due") {
		t.Errorf("the index of due orders has %d entries, and the plan is %s", dueEntries, plan)
	}
}
