package atomicfile

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
)

func TestAFileIsReplacedCompletelyOrNotAtAll(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "file")
	write := func(text string, result error) error {
		return Write(path, 0o666, func(w io.Writer) error {
			_, err := io.WriteString(w, text)
			return errors.Join(err, result)
		})
	}
	want := func(err, wantErr error, text string, mode fs.FileMode) {
		t.Helper()
		got, readErr := os.ReadFile(path)
		info, statErr := os.Stat(path)
		entries, listErr := os.ReadDir(dir)
		if err := errors.Join(readErr, statErr, listErr); err != nil {
			t.Fatal(err)
		}
		if !errors.Is(err, wantErr) || string(got) != text || info.Mode() != mode || len(entries) != 1 {
			t.Errorf("got error %v, content %q, mode %v and files %v", err, got, info.Mode(), entries)
		}
	}
	want(write("first", nil), nil, "first", 0o666)
	want(write("half", io.ErrUnexpectedEOF), io.ErrUnexpectedEOF, "first", 0o666)
	want(WritePrivate(path, "secret"), nil, "secret", 0o600)
}
