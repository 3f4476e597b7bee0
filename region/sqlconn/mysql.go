//go:build !lockstep_no_mysql

package sqlconn

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"time"

	"github.com/go-sql-driver/mysql"
)

// OpenMySQL returns a pool without connecting. The setup statements run on every new connection.
func OpenMySQL(config *mysql.Config, setup ...string) (*sql.DB, error) {
	connector, err := mysql.NewConnector(config)
	if err != nil {
		return nil, err
	}
	return openPool(mysqlConnector{connector, setup}), nil
}

type mysqlConnector struct {
	driver.Connector
	setup []string
}

func (c mysqlConnector) Connect(ctx context.Context) (driver.Conn, error) {
	opened, err := c.Connector.Connect(ctx)
	if err != nil {
		return nil, err
	}
	conn := &mysqlConn{driverConn: opened.(driverConn), health: health{checked: time.Now()}}
	for _, statement := range c.setup {
		if _, err := conn.ExecContext(ctx, statement, nil); err != nil {
			return nil, errors.Join(err, conn.Close())
		}
	}
	return conn, nil
}

// driverConn lists the interfaces that go-sql-driver's connection implements.
type driverConn interface {
	driver.Conn
	driver.ConnBeginTx
	driver.ConnPrepareContext
	driver.ExecerContext
	driver.QueryerContext
	driver.NamedValueChecker
	driver.Pinger
	driver.SessionResetter
	driver.Validator
}

// mysqlConn adds the health check. The driver's RejectReadOnly is not used because it hides the server's error.
type mysqlConn struct {
	driverConn
	health health
}

func (c *mysqlConn) ResetSession(ctx context.Context) error {
	if err := c.driverConn.ResetSession(ctx); err != nil {
		return err
	}
	return c.health.check(ctx, c.readOnly)
}

func (c *mysqlConn) readOnly(ctx context.Context) (bool, error) {
	// Only MySQL runs the first comment, and only MariaDB the second.
	rows, err := c.QueryContext(ctx, "SELECT CONCAT(@@global.read_only) NOT IN ('0', 'OFF') OR @@global.innodb_read_only"+
		" /*!80000 OR @@transaction_read_only */ /*M! OR @@tx_read_only */", nil)
	if err != nil {
		return false, err
	}
	value := make([]driver.Value, 1)
	err = rows.Next(value)
	return fmt.Sprint(value[0]) != "0", errors.Join(err, rows.Close())
}

// MySQLError is an error of the server.
type MySQLError = mysql.MySQLError
