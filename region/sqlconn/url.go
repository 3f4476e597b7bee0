package sqlconn

import (
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
)

// URL is a parsed database URL. Exactly one of Postgres and MySQL is set.
type URL struct {
	Postgres *postgresConfig
	MySQL    *mysqlConfig
	// DriverOptions names the options of a MySQL URL that were passed on to the driver, in sorted order.
	DriverOptions []string
	// ServerDurability is set by durability=server, which accepts the server's own durability settings.
	ServerDurability bool
}

// Parse reads a postgres://, postgresql://, mysql:// or mariadb:// URL. Its errors never contain the password.
//
// PostgreSQL URLs take libpq's and pgx's options. MySQL URLs take libpq's sslmode, sslrootcert, sslcert and sslkey,
// socket=PATH, and go-sql-driver's options.
func Parse(raw string) (*URL, error) {
	u, err := url.Parse(raw)
	if err != nil {
		return nil, errors.New("it is no URL; write scheme://user:password@host:port/database with the password percent-encoded (its special characters as %40 and so on)")
	}
	query, err := url.ParseQuery(u.RawQuery)
	if err != nil {
		return nil, errors.New("the options after the ? are not of the form name=value&name=value")
	}
	durability := query.Get("durability")
	if durability != "" && durability != "server" {
		return nil, fmt.Errorf("it has durability=%q: leave it out, or write durability=server", durability)
	}
	parsed := &URL{ServerDurability: durability != ""}
	switch u.Scheme {
	case "postgres", "postgresql":
		u.RawQuery = withoutOptions(u.RawQuery, "durability")
		parsed.Postgres, err = parsePostgres(u, query)
	case "mysql", "mariadb":
		own := []string{"durability", "socket", "sslmode", "sslrootcert", "sslcert", "sslkey"}
		u.RawQuery = withoutOptions(u.RawQuery, own...)
		parsed.DriverOptions = slices.Sorted(maps.Keys(u.Query()))
		parsed.MySQL, err = parseMySQL(u, query)
	default:
		err = fmt.Errorf("unknown scheme %q; write postgres:// or mysql://", u.Scheme)
	}
	if err != nil {
		return nil, err
	}
	return parsed, nil
}

// withoutOptions keeps the other options as written. Encoding them again would turn %20 into +, which libpq reads as a plus sign.
func withoutOptions(query string, names ...string) string {
	return strings.Join(slices.DeleteFunc(strings.Split(query, "&"), func(option string) bool {
		name, _, _ := strings.Cut(option, "=")
		return option == "" || slices.Contains(names, name)
	}), "&")
}
