package proc

import (
	"errors"
	"net"
	"net/url"
	"slices"
	"strings"
)

func (p *Participant) uses(placeholder string) bool {
	return slices.ContainsFunc(p.Command, func(arg string) bool { return strings.Contains(arg, placeholder) })
}

// command returns the command line of a region's process, with every placeholder filled in.
func (p *Participant) command(listen string, r *Region, dir string) ([]string, error) {
	host, port, err := net.SplitHostPort(listen)
	jdbc := ""
	if err == nil && p.uses("{jdbc_url}") {
		jdbc, err = JDBCURL(r.DB)
	}
	replacer := strings.NewReplacer("{host}", host, "{port}", port, "{jdbc_url}", jdbc, "{barrier_schema}", r.Barrier)
	args := p.args(listen, r.DB, dir)
	for i := range args {
		args[i] = replacer.Replace(args[i])
	}
	return args, err
}

// JDBCURL converts a postgres:// or mysql:// address. The latter becomes a URL for MariaDB's driver.
func JDBCURL(address string) (string, error) {
	u, err := url.Parse(address)
	if err != nil { // The error would quote the password.
		return "", errors.New("{jdbc_url}: the database address is not a URL")
	}
	driver := map[string]string{"postgres": "postgresql", "postgresql": "postgresql", "mysql": "mariadb", "mariadb": "mariadb"}[u.Scheme]
	if driver == "" {
		return "", errors.New("{jdbc_url} requires a database server; pass --db postgres://… or --db mysql://…")
	}
	query := u.Query()
	query.Set("user", u.User.Username())
	if password, ok := u.User.Password(); ok {
		query.Set("password", password)
	}
	return "jdbc:" + driver + "://" + u.Host + u.EscapedPath() + "?" + query.Encode(), nil
}
