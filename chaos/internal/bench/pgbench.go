package bench

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/proc"
)

var tpsLine = regexp.MustCompile(`(?m)^tps = ([0-9.]+)`)

// Pgbench prints and returns the transactions per second of pgbench at scale 20. It removes its data afterwards.
func Pgbench(ctx context.Context, server *proc.Server, d time.Duration) (tps float64, err error) {
	program, err := findPgbench()
	if err != nil {
		return 0, err
	}
	url, err := server.CreateDatabase(ctx, "pgbench")
	if err != nil {
		return 0, err
	}
	// Dropping a database forces a checkpoint, so later measurements do not pay for pgbench's writes.
	defer func() { err = errors.Join(err, server.DropDatabase(context.WithoutCancel(ctx), "pgbench")) }()
	if out, err := exec.CommandContext(ctx, program, "-i", "-q", "-s", "20", url).CombinedOutput(); err != nil {
		return 0, fmt.Errorf("pgbench -i: %w: %s", err, out)
	}
	if err := server.Exec(ctx, "CHECKPOINT"); err != nil {
		return 0, err
	}
	seconds := strconv.Itoa(max(int(d.Seconds()), 1))
	out, err := exec.CommandContext(ctx, program, "-M", "prepared", "-c", "32", "-j", "2", "-T", seconds, url).CombinedOutput()
	match := tpsLine.FindSubmatch(out)
	if err != nil || match == nil {
		return 0, errors.Join(fmt.Errorf("pgbench reported no rate: %s", out), err)
	}
	fmt.Printf("pgbench -M prepared -c 32 -j 2, scale 20, %s s: %s transactions/s\n", seconds, match[1])
	return strconv.ParseFloat(string(match[1]), 64)
}

// findPgbench also searches Debian's directories, which are not in PATH.
func findPgbench() (string, error) {
	if path, err := exec.LookPath("pgbench"); err == nil {
		return path, nil
	}
	paths, err := filepath.Glob("/usr/lib/postgresql/*/bin/pgbench")
	if len(paths) == 0 {
		return "", errors.Join(errors.New("pgbench is not installed; install PostgreSQL's server package or add pgbench to PATH"), err)
	}
	return paths[len(paths)-1], nil
}
