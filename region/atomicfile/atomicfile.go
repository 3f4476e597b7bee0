// Package atomicfile replaces files in one step. A reader, also after a crash, sees the old content or the new.
// A caller that needs the new content to survive a power loss must sync the directory afterwards.
//
// renameio does not build on Windows, so the SDK and the day-end packages must not import this package.
package atomicfile

import (
	"bufio"
	"errors"
	"io"
	"io/fs"
	"path/filepath"

	"github.com/google/renameio/v2"
)

// Write replaces path with the output of write, unless write fails. The file gets exactly the given mode.
func Write(path string, mode fs.FileMode, write func(io.Writer) error) (err error) {
	// By default renameio would use TMPDIR, where a killed process could leave a secret.
	file, err := renameio.NewPendingFile(path, renameio.WithTempDir(filepath.Dir(path)), renameio.WithStaticPermissions(mode))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Cleanup()) }()
	buffer := bufio.NewWriter(file)
	if err := errors.Join(write(buffer), buffer.Flush()); err != nil {
		return err
	}
	return file.CloseAtomicallyReplace()
}

// WritePrivate replaces path with a file that only its owner can read.
func WritePrivate(path, text string) error {
	return Write(path, 0o600, func(w io.Writer) error {
		_, err := io.WriteString(w, text)
		return err
	})
}
