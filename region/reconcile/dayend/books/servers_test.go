//go:build servers

package books_test

import (
	"errors"
	"fmt"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/participants/ledger"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
	"github.com/lockstep-tx/lockstep/region/reconcile/dayend"
	"github.com/lockstep-tx/lockstep/region/reconcile/dayend/books"
)

// The same days on the servers.
func TestADayEndsAsTheChannelSaysOnServers(t *testing.T) {
	for _, variable := range []string{"LOCKSTEP_TEST_POSTGRES_URL", "LOCKSTEP_TEST_MYSQL_URL"} {
		t.Run(variable, func(t *testing.T) {
			address := os.Getenv(variable)
			if address == "" {
				t.Fatalf("%s is not set: run the tests with make test-servers, which starts the servers", variable)
			}
			for _, days := range []func(*world){theDays, theFunds, theRace, theCrowd, theChannels, theLatecomers, theTwoTimes, theMerchants, theBytes, theUnheard, theTwoAtOnce, theReversals, theTakenBack, theNewFile} {
				w := newWorld(t, address, address)
				w.empty()
				days(w)
			}
		})
	}
}

// An entry's reversal and its withdrawal at the same moment: one of the two holds, and the books are whole.
func TestAnEntrysReversalAndItsWithdrawalAtOnceOnServers(t *testing.T) {
	for _, variable := range []string{"LOCKSTEP_TEST_POSTGRES_URL", "LOCKSTEP_TEST_MYSQL_URL"} {
		t.Run(variable, func(t *testing.T) {
			db, d, err := sqldb.Open(t.Context(), os.Getenv(variable))
			if err != nil {
				t.Fatal(err)
			}
			defer db.Close()
			l, transfer := accounts(t, db, d.Dialect, ledger.Options{})
			e, made := &books.Entries{DB: db, Ledger: l, Accounts: []string{"b"}}, 0
			for i := range 50 {
				id := fmt.Sprintf("%d-%d", time.Now().UnixNano(), i)
				if err := transfer(id, "", 5); err != nil {
					t.Fatal(err)
				}
				reversal, key := dayend.ReversalPrefix+id, dayend.EntryKey("b", id, false)
				var both sync.WaitGroup
				var done, withdrawn bool
				both.Go(func() { _, done, _ = e.Reverse(t.Context(), reversal, key) }) // either may lose
				both.Go(func() { withdrawn, err = e.Withdraw(t.Context(), reversal, key) })
				both.Wait()
				is, merr := e.Made(t.Context(), reversal, key)
				entries, eerr := l.EntriesOf(t.Context(), db, reversal)
				if err = errors.Join(err, merr, eerr); err != nil || done == withdrawn || is != done || len(entries) > 0 != done {
					t.Fatalf("done %v, withdrawn %v, made %v, entries %+v, %v", done, withdrawn, is, entries, err)
				}
				if done {
					made++
				}
			}
			if off, err := l.Audit(t.Context(), db); err != nil || len(off) > 0 {
				t.Errorf("%q, %v", off, err)
			}
			t.Logf("%d of 50 were made", made)
		})
	}
}

// empty takes away what the test before has left.
func (w *world) empty() {
	w.t.Helper()
	for _, table := range []string{"recon_file", "recon_run", "recon_total", "recon_finding", "recon_pool", "recon_reversal", "recon_rejected", "recon_audit",
		"payment", "payment_refund", "payment_refused", "payment_reversal", "payment_reversal_withdrawn", "payment_key", "payment_key_attempt", "merchant_booking", "merchant_account"} {
		if _, err := w.b.DB.Exec("DELETE FROM " + table); err != nil {
			w.t.Fatal(err)
		}
	}
}
