package backup

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
)

// This file finds room for the physical copy of a PostgreSQL server.

// copyDirVariable names the copy's directory. The default is TMPDIR.
const copyDirVariable = "LOCKSTEP_BACKUP_COPY_DIR"

// freeBytes returns the room that an unprivileged user has in a directory. Tests replace it.
var freeBytes = func(dir string) (uint64, error) {
	var stat syscall.Statfs_t
	err := syscall.Statfs(dir, &stat)
	return uint64(stat.Bavail) * uint64(stat.Bsize), err
}

// roomForCopy returns the copy's parent directory if the server fits there. The server must have no tablespaces of its own.
func (d *database) roomForCopy(ctx context.Context) (string, error) {
	const mib = 1 << 20
	var size, segment uint64
	// Unlike pg_database_size, this counts the databases to which the user may not connect.
	if err := d.queryRow(ctx, "SELECT pg_tablespace_size('pg_default'), pg_size_bytes(current_setting('wal_segment_size'))", &size, &segment); err != nil {
		return "", fmt.Errorf("read the server's size: %w", err)
	}
	dir := cmp.Or(os.Getenv(copyDirVariable), os.TempDir())
	free, err := freeBytes(dir)
	if err != nil {
		return "", fmt.Errorf("read the free space in %s: %w", dir, err)
	}
	// The margin is for the WAL that the server writes meanwhile. Even an idle server's copy has two segments.
	if needed := size + size/4 + 2*segment; free < needed {
		return "", fmt.Errorf("a copy of the server's %d MiB needs %d MiB, but %s has %d MiB free, so nothing was copied; "+
			"set %s to a larger volume, or raise backup.copyStorage.size in the Helm chart", size/mib, needed/mib, dir, free/mib, copyDirVariable)
	}
	return filepath.Abs(dir) // The copy's server has another working directory.
}
