package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

// This file runs MySQL 8.4 in the place of MariaDB. Debian has no package of it, so it comes from conda-forge.

// installMySQL returns the path of mysqld. It shares its directory with package coordinator/internal/testtools.
func installMySQL(ctx context.Context) (string, error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", fmt.Errorf("find a directory for MySQL: %w", err)
	}
	dir := filepath.Join(cache, "lockstep-dev", "mysql-server-8.4")
	const script = `[ -e "$0/installed" ] || { rm -rf "$0" && micromamba create -q -y -p "$0" -c conda-forge mysql-server=8.4 && touch "$0/installed"; }`
	if out, err := exec.CommandContext(ctx, "sh", "-c", script, dir).CombinedOutput(); err != nil {
		return "", fmt.Errorf("install MySQL 8.4, which needs micromamba: %w\n%s", err, out)
	}
	return filepath.Join(dir, "bin", "mysqld"), nil
}

// mysqlArgv returns a command line for the server whose files are under dir.
func mysqlArgv(ctx context.Context, dir string, flags ...string) ([]string, error) {
	mysqld, err := installMySQL(ctx)
	if err != nil {
		return nil, err
	}
	argv := []string{mysqld, "--no-defaults", "--datadir=" + filepath.Join(dir, "data"), "--tmpdir=" + dir}
	if os.Geteuid() == 0 {
		argv = append(argv, "--user=root")
	}
	return append(argv, flags...), nil
}

func (s *serverSet) initMySQL(ctx context.Context, sv *server, dir string) error {
	script := filepath.Join(dir, "init.sql")
	statements := fmt.Appendf(nil, `CREATE DATABASE %s;
CREATE USER %[2]s IDENTIFIED BY '%[3]s';
GRANT ALL PRIVILEGES ON *.* TO %[2]s WITH GRANT OPTION;
ALTER USER root@localhost IDENTIFIED BY '%[3]s';
`, sqlDatabase, sqlUser, s.Password)
	if err := os.WriteFile(script, statements, 0o600); err != nil {
		return err
	}
	argv, err := mysqlArgv(ctx, dir, "--initialize-insecure", "--init-file="+script)
	if err != nil {
		return err
	}
	return s.tool(ctx, sv, argv[0], argv[1:]...)
}
