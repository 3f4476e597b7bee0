package backup

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
)

func withFile(path string, use func(*os.File) error) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(use(f), f.Close())
}

// createFile writes a new file durably. The file appears only when it is complete, and never replaces another.
func createFile(path string, write func(io.Writer) error) (err error) {
	dir := filepath.Dir(path)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	f, err := os.CreateTemp(dir, ".partial-")
	if err != nil {
		return err
	}
	err = errors.Join(write(f), f.Sync(), f.Close())
	if _, statErr := os.Lstat(path); err == nil && statErr == nil {
		err = &fs.PathError{Op: "create", Path: path, Err: fs.ErrExist}
	}
	if err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return withFile(dir, (*os.File).Sync)
}

func copyFrom(in io.Reader) func(io.Writer) error {
	return func(out io.Writer) error {
		_, err := io.Copy(out, in)
		return err
	}
}

// isEmptyDir is true for a directory that does not exist. It ignores the lost+found of a mounted volume.
func isEmptyDir(dir string) (bool, error) {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return true, nil
	}
	return len(entries) == 0 || len(entries) == 1 && entries[0].Name() == "lost+found", err
}
