package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/lockstep-tx/lockstep/chaos/proc"
)

// ConfigurePostgres requires normal durability, and restarts the server with further settings.
func ConfigurePostgres(ctx context.Context, server *proc.Server, settings string) error {
	var data, fsync, synchronous string
	err := Query(ctx, server.URL, "SELECT current_setting('data_directory'), current_setting('fsync'), current_setting('synchronous_commit')", []any{&data, &fsync, &synchronous}, nil)
	if err != nil {
		return err
	}
	if fsync != "on" || synchronous != "on" {
		return fmt.Errorf("fsync is %s and synchronous_commit is %s in PostgreSQL; both must be on", fsync, synchronous)
	}
	var filesystem unix.Statfs_t
	if err := unix.Statfs(data, &filesystem); err != nil {
		return err
	}
	if filesystem.Type == unix.TMPFS_MAGIC {
		return fmt.Errorf("the data directory %s is in memory; set TMPDIR to a directory on a disk", data)
	}
	file, err := os.OpenFile(filepath.Join(data, "postgresql.conf"), os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}
	_, err = file.WriteString(settings)
	if err := errors.Join(err, file.Close(), server.Kill()); err != nil {
		return err
	}
	return server.Start(ctx)
}
