//go:build servers

package dev

import (
	"errors"
	"io"
	"os"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/sqldb"
)

func TestDevDropsOnlyTheDatabasesThatItCreated(t *testing.T) {
	for _, variable := range []string{"LOCKSTEP_TEST_POSTGRES_URL", "LOCKSTEP_TEST_MYSQL_URL"} {
		t.Run(variable, func(t *testing.T) {
			ctx := t.Context()
			choose := func(flags string) *dev {
				d := &dev{Config: Config{Out: io.Discard, Dir: t.TempDir(), DB: flags}, services: []service{{Name: "cards"}}}
				noError(t, d.chooseDatabases(ctx))
				return d
			}
			creator := choose(os.Getenv(variable))
			east, _ := creator.database(creator.services[0], "east")
			run := func(statement string) error {
				db, _, err := sqldb.Open(ctx, east)
				if err != nil {
					return err
				}
				_, err = db.ExecContext(ctx, statement)
				return errors.Join(err, db.Close())
			}
			noError(t, run("CREATE TABLE card (id int)"))
			noError(t, choose("east="+east).cleanUp(ctx, false))
			noError(t, run("SELECT id FROM card"))

			databases, err := creator.erasableDatabases("east")
			noError(t, errors.Join(err, creator.erase(ctx, "east", databases)))
			noError(t, run("CREATE TABLE card (id int)"))
			if noError(t, creator.cleanUp(ctx, false)); run("SELECT 1") == nil {
				t.Error("the database was not dropped")
			}
		})
	}
}
