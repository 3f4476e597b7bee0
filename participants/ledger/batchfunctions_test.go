//go:build servers

package ledger_test

import (
	"database/sql"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/ledger"
)

func TestMigrateReplacesTheOlderBatchFunctions(t *testing.T) {
	b := openServer(t, barrier.PostgreSQL)
	b.open(t, ledger.Account{ID: "world", Overdraft: true}, ledger.Account{ID: "ann"})
	older, err := os.ReadFile("migrations/postgres_0005.sql")
	if err == nil {
		_, err = b.db.Exec(strings.NewReplacer("{p}", b.prefix, "{lock}", "1", "-- next", ";").Replace(string(older)))
	}
	b.must(t, err)
	holds := []ledger.Transfer{{ID: "a", Legs: []ledger.Leg{leg("world", "ann", 3)}}, {ID: "b", Legs: []ledger.Leg{leg("world", "ann", 4)}}}
	b.must(t, b.InTx(ctx, b.db, func(tx *sql.Tx) error { return b.HoldAll(ctx, tx, holds) }))

	b.must(t, ledger.Migrate(ctx, b.db, b.dialect, b.options))
	b.must(t, b.InTx(ctx, b.db, func(tx *sql.Tx) error { return b.PostAll(ctx, tx, holds) }))
	var replaced, posted, pending int
	b.must(t, b.db.QueryRow(`SELECT (SELECT count(*) FROM pg_proc WHERE pronamespace = to_regnamespace($1) AND prosrc LIKE '%ANY (m_account)%'),
		credits_posted, credits_pending FROM `+b.prefix+"account WHERE id = 'ann'", b.options.Schema).Scan(&replaced, &posted, &pending))
	if replaced != 2 || posted != 7 || pending != 0 {
		t.Errorf("%d functions were replaced; ann has %d posted and %d pending", replaced, posted, pending)
	}
}

func TestConcurrentBatchesLockAccountsInOneOrder(t *testing.T) {
	b := openServer(t, barrier.PostgreSQL)
	const accounts = 24
	for _, n := range rand.Perm(accounts) {
		b.open(t, ledger.Account{ID: fmt.Sprint("a", n), Overdraft: true})
	}
	once := func(work func(*sql.Tx) error) error { // InTx would repeat the work after a deadlock.
		tx, err := b.db.BeginTx(ctx, nil)
		if err != nil {
			return err
		}
		if err := work(tx); err != nil {
			return errors.Join(err, tx.Rollback())
		}
		return tx.Commit()
	}
	var workers errgroup.Group
	for worker := range 4 {
		workers.Go(func() (err error) {
			for round := 0; round < 25 && err == nil; round++ {
				var holds []ledger.Transfer
				for order := rand.Perm(accounts); len(holds) < accounts/3; order = order[2:] {
					holds = append(holds, ledger.Transfer{ID: fmt.Sprint(worker, "-", round, "-", order[0]), Legs: []ledger.Leg{leg(fmt.Sprint("a", order[0]), fmt.Sprint("a", order[1]), 1)}})
				}
				if err = once(func(tx *sql.Tx) error { return b.HoldAll(ctx, tx, holds) }); err == nil {
					err = once(func(tx *sql.Tx) error { return b.PostAll(ctx, tx, holds) })
				}
			}
			return err
		})
	}
	b.must(t, workers.Wait())
	var posted int
	b.must(t, b.db.QueryRow("SELECT sum(credits_posted) FROM "+b.prefix+"account").Scan(&posted))
	if want := 4 * 25 * accounts / 3; posted != want {
		t.Errorf("%d were posted, want %d", posted, want)
	}
}
