//go:build servers

package barrier_test

import (
	"database/sql"
	"errors"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/barrier"
)

func TestBranchCallsCommitSynchronouslyInTheCallersOwnPool(t *testing.T) {
	p := freshPlace(t, barrier.PostgreSQL)
	for setting, want := range map[string]string{"off": "on", "remote_apply": "remote_apply"} {
		db, err := sql.Open("pgx", p.url+"&synchronous_commit="+setting)
		if err != nil {
			t.Fatal(err)
		}
		b, err := barrier.New(db, barrier.PostgreSQL, barrier.Options{Schema: p.schema})
		if err != nil {
			t.Fatal(err)
		}
		var got string
		results := b.DoAll(t.Context(), bounded, []*barrier.Call{call("tcc", setting, "try", 1)}, func(_ int, tx *sql.Tx) error {
			return tx.QueryRowContext(t.Context(), "SHOW synchronous_commit").Scan(&got)
		})
		if err := errors.Join(results[0].Err, db.Close()); err != nil || got != want {
			t.Errorf("with synchronous_commit=%s, a call has %s, want %s: %v", setting, got, want, err)
		}
	}
}

func TestTheSDKsPoolCommitsSynchronously(t *testing.T) {
	p := freshPlace(t, barrier.PostgreSQL)
	p.url += "&synchronous_commit=off"
	var got string
	if err := p.open(t, barrier.Options{}).db.QueryRowContext(t.Context(), "SHOW synchronous_commit").Scan(&got); err != nil || got != "on" {
		t.Errorf("synchronous_commit is %s: %v", got, err)
	}
}

func TestASessionKeepsItsOwnShorterLockWait(t *testing.T) {
	sessions := map[barrier.Dialect]struct{ setting, query, want string }{
		barrier.PostgreSQL: {"&lock_timeout=100ms", "SHOW lock_timeout", "100ms"},
		barrier.MySQL:      {"?innodb_lock_wait_timeout=1", "SELECT @@SESSION.innodb_lock_wait_timeout", "1"},
	}
	onServers(t, func(t *testing.T, d barrier.Dialect) {
		p, session := freshPlace(t, d), sessions[d]
		p.url += session.setting
		var got string
		results := p.open(t, barrier.Options{}).b.DoAll(t.Context(), bounded, []*barrier.Call{call("tcc", "a", "try", 1)}, func(_ int, tx *sql.Tx) error {
			return tx.QueryRowContext(t.Context(), session.query).Scan(&got)
		})
		if results[0].Err != nil || got != session.want {
			t.Errorf("the business code waits %s for a lock, want %s: %v", got, session.want, results[0].Err)
		}
	})
}
