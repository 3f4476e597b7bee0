//go:build servers

package replicated_test

import (
	"errors"
	"fmt"
	"net/url"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
)

func init() {
	databases["PostgreSQL"] = onServer("LOCKSTEP_TEST_POSTGRES_URL")
	databases["MySQL"] = onServer("LOCKSTEP_TEST_MYSQL_URL")
}

var schemas atomic.Int64

func onServer(env string) database {
	return func(t *testing.T) (string, string) {
		if os.Getenv(env) == "" {
			t.Fatalf("%s is not set: run make test, which starts the servers", env)
		}
		u, err := url.Parse(os.Getenv(env))
		must(t, err)
		db, d, err := sqldb.Open(t.Context(), u.String())
		must(t, err)
		name := fmt.Sprintf("lsrep_%d_%d", os.Getpid(), schemas.Add(1))
		_, err = db.Exec("CREATE SCHEMA " + name)
		must(t, err)
		drop := "DROP SCHEMA " + name
		if d.Dialect == barrier.MySQL {
			u.Path = "/" + name
		} else {
			q := u.Query()
			q.Set("search_path", name)
			u.RawQuery, drop = q.Encode(), drop+" CASCADE"
		}
		t.Cleanup(func() {
			_, err := db.Exec(drop)
			must(t, errors.Join(err, db.Close()))
		})
		return u.String(), name
	}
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
