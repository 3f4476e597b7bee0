//go:build !lockstep_no_postgres

package sqlconn

import (
	"cmp"
	"errors"
	"net/url"
	"strings"

	"github.com/jackc/pgx/v5"
)

type postgresConfig = pgx.ConnConfig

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

// reloadPostgresUser ignores the credentials of another server, which takes a restart to use.
func reloadPostgresUser(config *pgx.ConnConfig, path string) error {
	current, err := readURLFile(path)
	if err == nil && current.Postgres != nil && current.Postgres.Host == config.Host {
		config.User = current.Postgres.User
		config.Password = current.Postgres.Password
	}
	return err
}
