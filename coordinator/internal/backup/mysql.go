package backup

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"regexp"
	"strings"

	driver "github.com/go-sql-driver/mysql"
)

var (
	mysqlClients = []string{"mysql", "mariadb"}
	// These match only lines of the schema. Rows start with INSERT or a parenthesis, and their line breaks are escaped.
	triggerDefiner = regexp.MustCompile(`^(/\*!50003 CREATE\*/) /\*!50017 DEFINER=.*?\*/`)
	collation      = regexp.MustCompile("^(?:  `|\\) ENGINE|CREATE DATABASE|/\\*!50003 SET)[^']*?(?:COLLATE[ =]|collation_connection += )(([a-z0-9]+)_\\w+)")
)

func eachLine(in io.Reader, visit func(line []byte) error) error {
	for lines := bufio.NewReader(in); ; {
		line, err := lines.ReadBytes('\n')
		if errors.Is(err, io.EOF) {
			return visit(line)
		}
		if err != nil {
			return fmt.Errorf("read the dump: %w", err)
		}
		if err := visit(line); err != nil {
			return err
		}
	}
}

// loadMySQL makes the restoring user the definer of the triggers. Keeping another definer would require SUPER.
func (d *database) loadMySQL(ctx context.Context, dump io.Reader) error {
	in, out := io.Pipe()
	go func() {
		out.CloseWithError(eachLine(dump, func(line []byte) error {
			_, err := out.Write(triggerDefiner.ReplaceAll(line, []byte("$1")))
			return err
		}))
	}()
	return errors.Join(d.runMySQL(ctx, in, mysqlClients, d.name), in.Close())
}

// mysqlNeeds is what a dump requires of the client and the server.
type mysqlNeeds struct {
	// header is the first line. MariaDB puts a command there that older clients reject.
	header   []byte
	triggers bool
	// collations maps each collation to its character set.
	collations map[string]string
}

func (n *mysqlNeeds) add(line []byte) error {
	if n.header == nil {
		n.header = line
	}
	n.triggers = n.triggers || triggerDefiner.Match(line)
	if match := collation.FindSubmatch(line); match != nil {
		n.collations[string(match[1])] = string(match[2])
	}
	return nil
}

// checkMySQL checks the client, the collations and the privileges. MySQL cannot roll back a trial of the schema.
func (d *database) checkMySQL(ctx context.Context, path string) error {
	needs := mysqlNeeds{collations: map[string]string{}}
	if err := withFile(path, func(dump *os.File) error { return eachLine(dump, needs.add) }); err != nil {
		return err
	}
	if err := d.runMySQL(ctx, bytes.NewReader(needs.header), mysqlClients, d.name); err != nil {
		return fmt.Errorf("the client cannot connect, or is older than the dump: %w", err)
	}
	for name, charset := range needs.collations {
		if err := d.exec(ctx, "DO CONVERT('' USING "+charset+") COLLATE "+name); err != nil {
			return fmt.Errorf("the dump needs the collation %s; restore to the server version that it came from: %w", name, err)
		}
	}
	for _, schema := range d.schemas() {
		if err := d.checkMySQLPrivileges(ctx, schema, needs.triggers && schema == d.name); err != nil {
			return err
		}
	}
	return nil
}

// checkMySQLPrivileges writes to a table that does not exist. The server checks the privilege first, so "no such table" means permitted.
func (d *database) checkMySQLPrivileges(ctx context.Context, schema string, triggers bool) error {
	const noDatabase, noTable = 1049, 1146
	table := "`" + strings.ReplaceAll(schema, "`", "``") + "`.lockstep_absent"
	probes := [][2]string{
		{"CREATE and SELECT", "CREATE TABLE %[1]s_copy LIKE %[1]s"},
		{"INSERT", "INSERT INTO %s VALUES (1)"},
		{"ALTER", "ALTER TABLE %s DISABLE KEYS"},
	}
	if triggers {
		probes = append(probes, [2]string{"TRIGGER", "CREATE TRIGGER %[1]s BEFORE INSERT ON %[1]s FOR EACH ROW DO 1"})
	}
	for _, probe := range probes {
		err := d.exec(ctx, fmt.Sprintf(probe[1], table))
		refusal, ok := errors.AsType[*driver.MySQLError](err)
		if absent := ok && (refusal.Number == noTable || refusal.Number == noDatabase); err != nil && !absent {
			return fmt.Errorf("the restore needs %s on database %s: %w", probe[0], schema, err)
		}
	}
	return nil
}

func (d *database) runMySQL(ctx context.Context, stdin io.Reader, tools []string, args ...string) error {
	tool, err := findTool(tools...)
	if err != nil {
		return err
	}
	version, err := exec.CommandContext(ctx, tool, "--version").Output()
	if err != nil {
		return fmt.Errorf("%s --version: %w", tool, err)
	}
	options, err := d.mysqlOptions(bytes.Contains(version, []byte("MariaDB")))
	if err != nil {
		return err
	}
	if strings.HasSuffix(tool, "dump") && !bytes.Contains(version, []byte("MariaDB")) {
		options = append(options, "--set-gtid-purged=OFF")
	}
	return runTool(ctx, tools, append(options, args...), stdin, "MYSQL_PWD="+d.server.MySQL.Passwd)
}

// mysqlOptions translates the URL. The MySQL and MariaDB clients name their TLS options differently.
func (d *database) mysqlOptions(mariaDB bool) ([]string, error) {
	config, query := d.server.MySQL, d.url.Query()
	if query.Has("tls") {
		return nil, errors.New("the MySQL tools cannot use the URL option tls; use sslmode")
	}
	options := []string{"--no-defaults", "--user=" + config.User, "--default-character-set=utf8mb4", "--max-allowed-packet=1G"}
	if config.Net == "unix" {
		return append(options, "--socket="+config.Addr), nil
	}
	host, port, err := net.SplitHostPort(config.Addr)
	if err != nil {
		return nil, err
	}
	options = append(options, "--protocol=tcp", "--host="+host, "--port="+port)
	for option, flag := range map[string]string{"sslrootcert": "--ssl-ca=", "sslcert": "--ssl-cert=", "sslkey": "--ssl-key="} {
		if file := query.Get(option); file != "" {
			options = append(options, flag+file)
		}
	}
	switch mode := query.Get("sslmode"); {
	case mode == "" || mode == "prefer":
		return options, nil
	case !mariaDB:
		modes := map[string]string{"disable": "DISABLED", "require": "REQUIRED", "verify-ca": "VERIFY_CA", "verify-full": "VERIFY_IDENTITY"}
		return append(options, "--ssl-mode="+modes[mode]), nil
	case mode == "disable":
		return append(options, "--skip-ssl"), nil
	}
	// Without verification, MariaDB's client falls back to plain text.
	return append(options, "--ssl", "--ssl-verify-server-cert"), nil
}
