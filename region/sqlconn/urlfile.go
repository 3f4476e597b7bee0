package sqlconn

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
)

// readURLFile parses the URL that a file holds now. It returns an empty URL if the file is gone or was a pipe:
// such a secret was meant to be read once.
func readURLFile(path string) (*URL, error) {
	if info, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) || err == nil && !info.Mode().IsRegular() {
		return &URL{}, nil
	}
	raw, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("read the database URL again: %w", err)
	}
	return Parse(strings.TrimSpace(strings.TrimPrefix(string(raw), "\ufeff")))
}
