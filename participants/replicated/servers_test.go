//go:build servers

package replicated_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/branch/batchpb"
	"github.com/lockstep-tx/lockstep/participants/internal/testdb"
	"github.com/lockstep-tx/lockstep/participants/replicated"
)

func init() {
	databases["PostgreSQL"] = testdb.OnServer("LOCKSTEP_TEST_POSTGRES_URL")
	databases["MySQL"] = testdb.OnServer("LOCKSTEP_TEST_MYSQL_URL")
}

func TestBarrierRowsWithoutATimeExpireWithTheFirstThatHasOne(t *testing.T) {
	t.Parallel()
	s := newSite(t, databases["PostgreSQL"], true)
	table := s.p.Barrier().Table()
	s.age(9)
	s.exec("UPDATE " + table + " SET create_time = NULL")
	s.age(5)
	wantRows := func(want int) {
		t.Helper()
		must(t, s.compact(-time.Hour))
		if got := s.count(table); got != want {
			t.Fatalf("%d rows are left, want %d", got, want)
		}
	}
	wantRows(14)
	s.exec("UPDATE " + table + " SET create_time = '2020-01-01' WHERE gid = 'other-9'")
	wantRows(4)
}

type statementCounter struct{ atomic.Int64 }

func (c *statementCounter) TraceQueryStart(ctx context.Context, _ *pgx.Conn, _ pgx.TraceQueryStartData) context.Context {
	c.Add(1)
	return ctx
}

func (*statementCounter) TraceQueryEnd(context.Context, *pgx.Conn, pgx.TraceQueryEndData) {}

// newCountedSite is newBatchSite on PostgreSQL.
func newCountedSite(t *testing.T, users ...string) (*batchSite, *statementCounter) {
	address, schema := databases["PostgreSQL"](t)
	s := newBatchSite(t, func(*testing.T) (string, string) { return address, schema }, users...)
	config, err := pgx.ParseConfig(address)
	must(t, err)
	statements := new(statementCounter)
	config.Tracer = statements
	db := stdlib.OpenDB(*config)
	db.SetMaxOpenConns(8)
	t.Cleanup(func() { must(t, db.Close()) })
	b, err := barrier.New(db, barrier.PostgreSQL, barrier.Options{Schema: schema})
	must(t, err)
	p := branch.New(b, branch.Options{Timeout: time.Minute})
	t.Cleanup(p.Close)
	accounts, err := replicated.New(t.Context(), p, s.table())
	must(t, err)
	replicated.Handle(accounts, "spend", spend)
	s.handler = p.Handler()
	return s, statements
}

func TestCountingASmallDatabaseTakesFewStatements(t *testing.T) {
	t.Parallel()
	s, statements := newCountedSite(t, "ann", "bob")
	statements.Store(0)
	s.enable()
	if got := statements.Load(); got > barrier.SlotCount/4 {
		t.Errorf("%d statements for two accounts", got)
	}
}

func TestCancelsWithoutATryShareTheirReads(t *testing.T) {
	t.Parallel()
	s, statements := newCountedSite(t, "hot")
	s.batch(spendCall("open", "try", "hot", 1))
	calls := make([]*batchpb.BranchCall, 400)
	for n := range calls {
		calls[n] = spendCall(fmt.Sprint("{hot}untried-", n), "cancel", "hot", 1)
	}
	statements.Store(0)
	if got := s.batch(calls...); !slices.Equal(got, slices.Repeat([]uint32{200}, len(calls))) {
		t.Fatalf("the answers are %v", got)
	}
	if got := statements.Load(); got >= int64(len(calls)) {
		t.Errorf("%d statements for %d cancels", got, len(calls))
	}
}

func TestAPageOfHistoryChecksItsAccountsTogether(t *testing.T) {
	t.Parallel()
	cost := func(accounts int) int64 {
		var users []string
		var calls []*batchpb.BranchCall
		for n := range accounts {
			user := fmt.Sprint("{page}", n)
			users = append(users, user)
			calls = append(calls, spendCall(user+"-first", "apply", user, 1), spendCall(user+"-second", "apply", user, 1))
		}
		slot := barrier.SlotOf(users[0])
		source := newBatchSite(t, sqlite, users...)
		target, statements := newCountedSite(t, users...)
		target.ok("POST", "/lockstep/homes", fmt.Sprintf(`[{"slot":%d,"epoch":101,"here":false}]`, slot))
		source.enable()
		target.enable()
		source.batch(calls...)
		statements.Store(0)
		_, err := byDigest(source.site, target.site).Restore(t.Context(), []int{slot}, func(string) {})
		must(t, err)
		if got := target.count("credits WHERE spent = 2"); got != accounts {
			t.Fatalf("%d of %d accounts have both postings", got, accounts)
		}
		const authorsStatements = 2 // The table reads and updates one row at a time.
		return statements.Load() - int64(authorsStatements*accounts)
	}
	if few, many := cost(2), cost(40); many > few {
		t.Errorf("%d statements for 2 accounts, and %d for 40", few, many)
	}
}

// After a promotion, an account with holds gets applies without an entry, repeats of them, and tries that it refuses.
func TestAPromotedAccountTakesAFixedNumberOfStatements(t *testing.T) {
	t.Parallel()
	s, statements := newCountedSite(t, "hot")
	s.batch(spendCall("open", "try", "hot", 1), spendCall("old", "apply", "hot", 1))
	cost := func(size int) int64 {
		var calls []*batchpb.BranchCall
		for n := range size {
			gid := fmt.Sprint(size, "-", n)
			calls = append(calls, spendCall(gid, "apply", "hot", 1), spendCall(gid, "apply", "hot", 1), spendCall(gid+"-poor", "try", "hot", 1000))
		}
		statements.Store(0)
		if got := s.batch(calls...); !slices.Equal(got, slices.Repeat([]uint32{200, 200, 409}, size)) {
			t.Fatalf("the answers are %v", got)
		}
		return statements.Load()
	}
	if few, many := cost(2), cost(40); many > few {
		t.Errorf("%d statements for 6 calls, and %d for 120", few, many)
	}
}

// A service's second participant begins with no rows, in tables that are too large for PostgreSQL to analyze again soon.
func TestAParticipantThatTheStatisticsLackReadsOnlyTheRowsOfItsCall(t *testing.T) {
	t.Parallel()
	s := newSite(t, databases["PostgreSQL"], true)
	const ownRows = 1000
	fill := func(participant string, rows int) {
		s.exec("INSERT INTO lockstep_account SELECT ?::text, md5(n::text), n % 1024, '', 0 FROM generate_series(1, ?::int) AS n", participant, rows)
		s.exec(`INSERT INTO lockstep_entry SELECT ?::text, md5(n::text), '01', md5(n::text), 1, '', true, 'spend', '', 'posted', 0, 1, 0
			FROM generate_series(1, ?::int) AS n`, participant, rows)
	}
	s.exec("ALTER TABLE lockstep_account SET (autovacuum_enabled = off)")
	s.exec("ALTER TABLE lockstep_entry SET (autovacuum_enabled = off)")
	fill("first", 30_000)
	s.exec("ANALYZE lockstep_account, lockstep_entry")
	fill("credits", ownRows)
	s.open(1000)
	s.requireFewerReads(s.table(), 100, ownRows)
	s.want(900, 0, 100)
}

func TestACheckForLostRowsReadsOnlyItsAccountWithoutStatistics(t *testing.T) {
	t.Parallel()
	const otherRows = 5000
	for _, small := range []int64{100, 0} {
		s := newSite(t, databases["PostgreSQL"], true)
		s.exec("ALTER TABLE lockstep_entry SET (autovacuum_enabled = off)")
		s.exec(`INSERT INTO lockstep_entry SELECT 'credits', md5(n::text), '01', md5(n::text), 1, '', true, 'spend', '', 'posted', 0, 1, 0
			FROM generate_series(1, ?::int) AS n`, otherRows)
		s.open(1000)
		s.do("first", 100, "try", "confirm")
		table := s.table()
		table.CheckEveryPosting = true
		s.requireFewerReads(table, small, otherRows)
		s.want(800, 0, 200)
	}
}

// requireFewerReads spends 100, and counts the index entries that the confirm reads. small is that of SetReadLimits.
func (s *site) requireFewerReads(table replicated.Table[credits], small int64, limit int) {
	s.t.Helper()
	read := 0
	update := table.Update
	table.Update = func(ctx context.Context, tx *sql.Tx, id string, c credits) error {
		const query = `SELECT sum(pg_stat_get_xact_tuples_returned(indexrelid))::int FROM pg_index WHERE indrelid IN ('lockstep_account'::regclass, 'lockstep_entry'::regclass)`
		return errors.Join(tx.QueryRowContext(ctx, query).Scan(&read), update(ctx, tx, id, c))
	}
	s.startWith(table)
	s.accounts.SetReadLimits(small, 1000, 1000)
	s.do("paid", 100, "try", "confirm")
	if read == 0 || read >= limit {
		s.t.Errorf("a confirm read %d index entries", read)
	}
}
