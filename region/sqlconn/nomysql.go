//go:build lockstep_no_mysql

package sqlconn

import (
	"errors"
	"net/url"
)

type mysqlConfig struct{}

// MySQLError matches no error in a build without the driver.
type MySQLError struct {
	error
	Number   uint16
	SQLState [5]byte
}

func parseMySQL(*url.URL, url.Values) (*mysqlConfig, error) {
	return nil, errors.New("the build tag lockstep_no_mysql has omitted MySQL")
}
