// Command owndriver is a participant that registers its own SQLite driver. It prints why it cannot use each database.
package main

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"fmt"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	_ "github.com/lockstep-tx/lockstep/participants/replicated"
)

func main() {
	sql.Register("sqlite", struct{ driver.Driver }{})
	fmt.Println(sql.Drivers())
	_, err := barrier.OpenSQLite(context.Background(), "unused")
	fmt.Println(err)
	for _, d := range []barrier.Dialect{barrier.PostgreSQL, barrier.MySQL} {
		_, err := barrier.New(new(sql.DB), d, barrier.Options{})
		fmt.Println(err)
	}
}
