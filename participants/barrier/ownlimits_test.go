//go:build servers

package barrier_test

import (
	"database/sql"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/barrier"
)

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
