//go:build !lockstep_no_mysql

package barrier

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"

	"github.com/go-sql-driver/mysql"
	"github.com/lockstep-tx/lockstep/region/sqlconn"
)

const hasMySQL = true

var errInvalidMySQLConn = mysql.ErrInvalidConn

// OpenMySQL opens the database that dsn names (a mysql:// URL or go-sql-driver's form) as a participant needs it: times parsed as UTC,
// arguments filled in on this side, which spares a round trip per statement. The caller closes it.
func OpenMySQL(ctx context.Context, dsn string) (*sql.DB, error) {
	dsn, urlFile, err := sqlconn.CutURLFile(dsn)
	if err != nil {
		return nil, fmt.Errorf("open MySQL: %w", err)
	}
	cfg, err := parseMySQL(dsn)
	if err == nil && urlFile != "" {
		err = sqlconn.FollowMySQLURLFile(cfg, dsn, urlFile)
	}
	if err != nil {
		return nil, err
	}
	cfg.ParseTime, cfg.InterpolateParams = true, true
	db, err := sqlconn.OpenMySQL(cfg, sqlconn.StrictModeSetup(cfg.Params)...)
	if err != nil {
		return nil, fmt.Errorf("open MySQL %s: %w", cfg.Addr, err)
	}
	return ready(ctx, db, "MySQL "+cfg.Addr)
}

func parseMySQL(dsn string) (*mysql.Config, error) {
	if strings.HasPrefix(dsn, "mysql://") || strings.HasPrefix(dsn, "mariadb://") {
		u, err := sqlconn.Parse(dsn)
		if err != nil {
			return nil, fmt.Errorf("the database's address: %w", err)
		}
		return u.MySQL, nil
	}
	cfg, err := mysql.ParseDSN(dsn)
	if err != nil {
		return nil, errors.New("the DSN is not of the form user:password@tcp(host:port)/database?options") // its text may hold the password
	}
	return cfg, nil
}
