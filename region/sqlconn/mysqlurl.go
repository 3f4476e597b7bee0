//go:build !lockstep_no_mysql

package sqlconn

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strings"

	"github.com/go-sql-driver/mysql"
)

type mysqlConfig = mysql.Config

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
