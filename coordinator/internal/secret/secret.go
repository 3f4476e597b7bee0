// Package secret reads passwords and other one-line secrets from files.
package secret

import (
	"fmt"
	"os"
	"strings"
	"unicode/utf8"
)

const maxBytes = 64 << 10

// Read returns the file's only line, without a byte order mark or line ending. Errors never include the content.
// An empty path gives an empty secret.
func Read(path string) (string, error) {
	if path == "" {
		return "", nil
	}
	// Secrets are read more than once, which a pipe does not allow.
	if info, err := os.Stat(path); err != nil {
		return "", err
	} else if !info.Mode().IsRegular() || info.Size() > maxBytes {
		return "", fmt.Errorf("%s must be a regular file of at most %d bytes", path, maxBytes)
	}
	raw, err := os.ReadFile(path)
	if err != nil {
		return "", err
	}
	line, rest, _ := strings.Cut(strings.TrimPrefix(string(raw), "\ufeff"), "\n")
	line = strings.TrimRight(line, "\r")
	switch {
	case strings.TrimSpace(line+rest) == "":
		return "", fmt.Errorf("%s is empty", path)
	case !utf8.ValidString(line) || strings.ContainsAny(line, "\x00\r") || strings.TrimSpace(rest) != "":
		return "", fmt.Errorf("%s must contain one line of UTF-8 text", path)
	}
	return line, nil
}
