package local

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// Placeholders are the values for a command in a topology file; see docs/reference/topology-file.md.
type Placeholders struct {
	// Listen, App and Coordinator are HOST:PORT.
	Listen, App, Coordinator string
	DB, BarrierSchema, Dir   string
	Region, Participant      string
}

// Expand returns a command with its placeholders replaced. A value is never searched for further placeholders.
func (p Placeholders) Expand(command []string) ([]string, error) {
	host, port, err := net.SplitHostPort(p.Listen)
	jdbc := ""
	if err == nil && slices.ContainsFunc(command, func(arg string) bool { return strings.Contains(arg, "{jdbc_url}") }) {
		jdbc, err = JDBCURL(p.DB)
	}
	database, databaseErr := databasePlaceholders(p.DB)
	replacer := strings.NewReplacer(append(database,
		"{listen}", p.Listen, "{host}", host, "{port}", port, "{app}", "http://"+p.App, "{app_port}", p.App[strings.LastIndexByte(p.App, ':')+1:],
		"{db}", p.DB, "{jdbc_url}", jdbc, "{barrier_schema}", p.BarrierSchema, "{dir}", p.Dir,
		"{coordinator}", p.Coordinator, "{region}", p.Region, "{participant}", p.Participant)...)
	expanded := make([]string, len(command))
	for i, arg := range command {
		expanded[i] = replacer.Replace(arg)
	}
	return expanded, errors.Join(err, databaseErr)
}

// Environment returns NAME=VALUE for each variable, with its placeholders replaced.
func (p Placeholders) Environment(variables map[string]string) ([]string, error) {
	var env []string
	for _, name := range slices.Sorted(maps.Keys(variables)) {
		env = append(env, name+"="+variables[name])
	}
	return p.Expand(env)
}

// databasePlaceholders returns pairs of a placeholder and its value, in the forms that ORMs take.
func databasePlaceholders(address string) ([]string, error) {
	u, engine, port := new(url.URL), "sqlite3", ""
	name, isFile := strings.CutPrefix(address, "sqlite:")
	if isFile {
		address = "sqlite:///" + name
	} else {
		var err error
		if u, err = url.Parse(address); err != nil { // The error would quote the password.
			return nil, errors.New("the database address is not a URL")
		}
		name, engine, port = strings.TrimPrefix(u.Path, "/"), "mysql", "3306"
		if strings.HasPrefix(u.Scheme, "postgres") {
			engine, port = "postgresql", "5432"
		}
		address = engine + address[len(u.Scheme):]
	}
	password, _ := u.User.Password()
	query := u.Query()
	return []string{"{db_url}", address, "{db_engine}", engine, "{db_name}", name,
		"{db_host}", cmp.Or(query.Get("host"), query.Get("socket"), u.Hostname()), "{db_port}", cmp.Or(query.Get("port"), u.Port(), port),
		"{db_user}", cmp.Or(query.Get("user"), u.User.Username()), "{db_password}", cmp.Or(query.Get("password"), password)}, nil
}

// FindProgram returns the absolute path of a topology's program. One without a slash is looked up in bin, and then in PATH.
func FindProgram(bin, program string) (string, error) {
	if strings.Contains(program, "/") {
		return filepath.Abs(program)
	}
	beside := filepath.Join(bin, program)
	if _, err := os.Stat(beside); err == nil {
		return beside, nil
	}
	found, err := exec.LookPath(program)
	if err != nil {
		return "", fmt.Errorf("%s is neither in %s nor in PATH", program, bin)
	}
	return found, nil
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
