package barrier

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"

	"github.com/lockstep-tx/lockstep/participants/internal/bulk"
)

// sqliteName returns what stands for the server of a SQLite database. All processes that share its file get the same name.
func (b *Barrier) sqliteName(ctx context.Context, q bulk.Querier) (string, error) {
	if name := b.fileName.Load(); name != nil {
		return *name, nil
	}
	rows, err := q.QueryContext(ctx, "SELECT file FROM pragma_database_list WHERE name = 'main'")
	if err != nil {
		return "", fmt.Errorf("read the database's path: %w", err)
	}
	var path string
	if rows.Next() {
		err = rows.Scan(&path)
	}
	if err = errors.Join(err, rows.Err(), rows.Close()); err != nil {
		return "", fmt.Errorf("read the database's path: %w", err)
	}
	name := "memory"
	if path != "" {
		machine, unnamed := machineName()
		file, unread := fileIdentity(path)
		if err := errors.Join(unnamed, unread); err != nil {
			return "", fmt.Errorf("identify the database's file: %w", err)
		}
		name = machine + ":" + file
	}
	b.fileName.Store(&name)
	return name, nil
}

// machineName prefers Linux's boot id. The containers of one host share it, and a cloned machine gets another.
func machineName() (string, error) {
	id, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
		return os.Hostname()
	}
	return string(id), err
}

// fileIdentity is the same for every path that leads to a file. It uses reflection, because Windows has no syscall.Stat_t.
func fileIdentity(path string) (string, error) {
	info, err := os.Stat(path)
	if err != nil {
		return "", err
	}
	if stat := reflect.Indirect(reflect.ValueOf(info.Sys())); stat.FieldByName("Ino").IsValid() {
		return fmt.Sprint(stat.FieldByName("Dev"), ":", stat.FieldByName("Ino")), nil
	}
	return filepath.EvalSymlinks(path)
}
