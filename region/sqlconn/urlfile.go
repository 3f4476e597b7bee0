package sqlconn

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5"
)

// readURLFile parses the URL that a file holds now. It returns an empty URL if the file is gone or was a pipe:
// such a secret was meant to be read once.
func readURLFile(path string) (*URL, error) {
	if info, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) || err == nil && !info.Mode().IsRegular() {
		return &URL{}, nil
	}
	raw, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("read the database URL again: %w", err)
	}
	return Parse(strings.TrimSpace(strings.TrimPrefix(string(raw), "\ufeff")))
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

// FollowMySQLURLFile makes each new connection use the user, password and certificates of the URL in a file.
// If the file is gone or names another server, it uses those of firstURL.
func FollowMySQLURLFile(config *mysql.Config, firstURL, path string) error {
	return config.Apply(mysql.BeforeConnect(func(_ context.Context, next *mysql.Config) error {
		current, err := readURLFile(path)
		if err == nil && (current.MySQL == nil || current.MySQL.Addr != next.Addr) {
			current, err = Parse(firstURL)
		}
		if err != nil {
			return err
		}
		next.User = current.MySQL.User
		next.Passwd = current.MySQL.Passwd
		next.TLS = current.MySQL.TLS
		next.AllowFallbackToPlaintext = current.MySQL.AllowFallbackToPlaintext
		return nil
	}))
}
