//go:build lockstep_no_postgres

package sqlconn

import (
	"errors"
	"net/url"
)

type (
	postgresConfig struct{}
	readAhead      struct{ announcing bool }
)

// PostgresError matches no error in a build without the driver.
type PostgresError struct {
	error
	Code string
}

func parsePostgres(*url.URL, url.Values) (*postgresConfig, error) {
	return nil, errors.New("the build tag lockstep_no_postgres has omitted PostgreSQL")
}
