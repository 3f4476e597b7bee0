package format

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// MarkerFile returns the path of the format's marker in dir. Several formats can share a directory.
func (f Format) MarkerFile(dir string) string {
	return filepath.Join(dir, "lockstep-"+f.Name+".format")
}

// CheckDir checks the marker file in dir without writing. A missing directory or marker passes.
func (f Format) CheckDir(dir string) error {
	_, err := f.checkDir(dir)
	return err
}

func (f Format) checkDir(dir string) (marked bool, err error) {
	path := f.MarkerFile(dir)
	// Lstat, because a dangling link is an unreadable marker rather than a missing one.
	if _, err := os.Lstat(path); errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	marker, err := os.ReadFile(path)
	if err != nil {
		return false, f.Unreadable(path, err)
	}
	return true, f.CheckText(path, string(marker))
}

// PrepareDir checks the marker file in dir, then creates the directory and the marker if they are missing.
// A directory that is read-only or full stays unmarked, which also means version 1.
func (f Format) PrepareDir(dir string) error {
	if marked, err := f.checkDir(dir); marked || err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Clean(dir), 0o700); err != nil {
		return err
	}
	err := writeMarker(f.MarkerFile(dir), Unmarked)
	if err == nil || errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EROFS) || errors.Is(err, syscall.ENOSPC) {
		return nil
	}
	return fmt.Errorf("write the format version of %s: %w", f.describe(dir), err)
}

// writeMarker syncs before it renames, so a crash leaves a complete marker or none.
func writeMarker(path string, version int) error {
	tmp, err := os.CreateTemp(filepath.Dir(path), ".format-*")
	if err != nil {
		return err
	}
	_, err = fmt.Fprintln(tmp, version)
	// World-readable: a command run once as root must not lock the service's user out.
	if err = errors.Join(err, tmp.Chmod(0o644), tmp.Sync(), tmp.Close()); err == nil {
		err = os.Rename(tmp.Name(), path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(tmp.Name()))
	}
	return nil
}
