package sqlconn

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/url"
	"slices"
	"strings"

	"github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5"
)

// URL is a parsed database URL. Exactly one of Postgres and MySQL is set.
type URL struct {
	Postgres *pgx.ConnConfig
	MySQL    *mysql.Config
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

func parsePostgres(u *url.URL, query url.Values) (*pgx.ConnConfig, error) {
	config, err := pgx.ParseConfig(u.String())
	if err != nil {
		password, _ := u.User.Password()
		text := err.Error()
		for _, secret := range []string{password, query.Get("password"), query.Get("sslpassword")} {
			if secret != "" {
				text = strings.NewReplacer(secret, "xxxxx", url.QueryEscape(secret), "xxxxx", url.PathEscape(secret), "xxxxx").Replace(text)
			}
		}
		return nil, errors.New(text)
	}
	config.ConnectTimeout = cmp.Or(config.ConnectTimeout, connectTimeout)
	return config, nil
}

func parseMySQL(u *url.URL, query url.Values) (*mysql.Config, error) {
	host := cmp.Or(u.Hostname(), "127.0.0.1")
	address := net.JoinHostPort(host, cmp.Or(u.Port(), "3306"))
	if query.Has("strict") { // the driver panics on it
		return nil, errors.New("unknown option strict; the driver no longer has it")
	}
	config, err := mysql.ParseDSN("tcp(" + address + ")/?" + strings.ReplaceAll(u.RawQuery, "/", "%2F"))
	if err != nil {
		return nil, err
	}
	config.User = u.User.Username()
	config.Passwd, _ = u.User.Password()
	config.DBName = strings.TrimPrefix(u.Path, "/")
	config.Timeout = cmp.Or(config.Timeout, connectTimeout)
	if socket := query.Get("socket"); socket != "" {
		config.Net, config.Addr = "unix", socket
	}
	if !query.Has("tls") {
		loadTLS := func(_ context.Context, c *mysql.Config) (err error) {
			c.TLS, c.AllowFallbackToPlaintext, err = mysqlTLS(query, host)
			return err
		}
		// Loading the files again for each connection picks up rotated certificates.
		return config, errors.Join(loadTLS(context.Background(), config), config.Apply(mysql.BeforeConnect(loadTLS)))
	}
	for name := range query {
		if strings.HasPrefix(name, "ssl") {
			return nil, fmt.Errorf("the options tls and %s conflict; remove tls", name)
		}
	}
	return config, nil
}
