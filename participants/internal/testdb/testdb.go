// Package testdb gives a test an empty database.
package testdb

import (
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
)

// Create returns the address and the barrier schema of a database that lasts until the test ends.
type Create = func(t *testing.T) (address, schema string)

// SQLite is a Create.
func SQLite(t *testing.T) (address, schema string) {
	return "sqlite:" + filepath.Join(t.TempDir(), "db"), ""
}

var schemas atomic.Int64

// OnServer returns the Create for the server whose URL is in an environment variable.
func OnServer(env string) Create {
	return func(t *testing.T) (string, string) {
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		if os.Getenv(env) == "" {
			t.Fatalf("%s is not set: run make test-servers, which starts the servers", env)
		}
		u, err := url.Parse(os.Getenv(env))
		must(err)
		db, d, err := sqldb.Open(t.Context(), u.String())
		must(err)
		name := fmt.Sprintf("lsrep_%d_%d", os.Getpid(), schemas.Add(1))
		_, err = db.Exec("CREATE SCHEMA " + name)
		must(err)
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
			must(errors.Join(err, db.Close()))
		})
		return u.String(), name
	}
}
