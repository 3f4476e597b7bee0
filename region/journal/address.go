package journal

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5"
	"github.com/lockstep-tx/lockstep/region/sqlconn"
)

// address is where a journal is kept. Its text never holds the password.
type address struct {
	where    string // for messages
	file     string
	postgres *pgx.ConnConfig
	mysql    *mysql.Config
	// asServer: the server's own durability is accepted, whatever it is.
	asServer bool
	urlFile  string
}

// parseAddress reads a journal's URL. Its errors show no more of it than the scheme and the names of options: a URL that
// cannot be parsed may have its password anywhere.
func parseAddress(raw string) (*address, error) {
	scheme, rest, ok := strings.Cut(raw, ":")
	if !ok || strings.ContainsAny(scheme, "/\\@") {
		return nil, errors.New("the journal's address has no scheme: write sqlite:/path/file.db, postgres://… or mysql://…")
	}
	switch strings.ToLower(scheme) {
	case "sqlite":
		// The path is taken as it stands, unescaped; sqlite:///path means /path too.
		if after, ok := strings.CutPrefix(rest, "//"); ok && strings.HasPrefix(after, "/") {
			rest = after
		}
		if rest == "" {
			return nil, errors.New("the journal's address names no file: write sqlite:/path/file.db")
		}
		return &address{where: "SQLite file " + rest, file: rest}, nil
	case "postgres", "postgresql", "mysql", "mariadb":
		return parseServer(raw)
	}
	return nil, fmt.Errorf("the journal's address has the unknown scheme %q: write sqlite:/path/file.db, postgres://… or mysql://…", scheme)
}

// mysqlOptions are the driver's options that do not change how the journal's statements work.
var mysqlOptions = []string{"tls", "timeout", "readTimeout", "writeTimeout", "rejectReadOnly", "allowCleartextPasswords", "parseTime", "loc"}

func parseServer(raw string) (*address, error) {
	u, err := sqlconn.Parse(raw)
	if err != nil {
		return nil, fmt.Errorf("the journal's address: %w", err)
	}
	a := &address{postgres: u.Postgres, mysql: u.MySQL, asServer: u.ServerDurability}
	if a.postgres != nil {
		if a.postgres.RuntimeParams["application_name"] == "" {
			a.postgres.RuntimeParams["application_name"] = "lockstep-journal"
		}
		a.where = fmt.Sprintf("PostgreSQL %s, database %q", net.JoinHostPort(a.postgres.Host, fmt.Sprint(a.postgres.Port)), a.postgres.Database)
		return a, nil
	}
	cfg := a.mysql
	if cfg.DBName == "" || strings.Contains(cfg.DBName, "/") {
		return nil, errors.New("the journal's address names no database: write mysql://user:password@host:port/database")
	}
	if unknown := slices.DeleteFunc(u.DriverOptions, func(name string) bool { return slices.Contains(mysqlOptions, name) }); len(unknown) > 0 {
		return nil, fmt.Errorf("the journal's address has the unknown option %s; there are sslmode, sslrootcert, sslcert, sslkey, socket, durability, %s",
			strings.Join(unknown, ", "), strings.Join(mysqlOptions, ", "))
	}
	// Values are put into the statement by the driver: one round trip for a statement of any number of rows. That is
	// safe with utf8mb4, and the server's escaping mode is known from each of its answers.
	cfg.InterpolateParams = true
	cfg.MaxAllowedPacket = 0 // ask the server
	cfg.Logger = &mysql.NopLogger{}
	cfg.Params = map[string]string{"sql_mode": "'STRICT_ALL_TABLES,NO_ENGINE_SUBSTITUTION'"}
	a.where = fmt.Sprintf("MariaDB/MySQL %s, database %q", cfg.Addr, cfg.DBName)
	return a, nil
}
