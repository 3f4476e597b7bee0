package sqlconn

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/url"
	"os"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"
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
	return Parse(trimAddress(raw))
}

// urlFileOption ends an address whose credentials follow a file.
var urlFileOption = regexp.MustCompile(`[?&]lockstep_url_file=([^&]*)$`)

// ReadAddress returns the database address in a file. A server's address also names that file, for CutURLFile.
func ReadAddress(path string) (string, error) {
	const maxBytes = 16 << 10
	file, err := os.Open(path)
	if err != nil {
		return "", err
	}
	raw, err := io.ReadAll(io.LimitReader(file, maxBytes+1))
	if err := errors.Join(err, file.Close()); err != nil {
		return "", fmt.Errorf("read %s: %w", path, err)
	}
	address := trimAddress(raw)
	switch {
	case len(raw) > maxBytes, address == "", strings.ContainsFunc(address, unicode.IsControl), !utf8.ValidString(address):
		return "", fmt.Errorf("%s must have one line of UTF-8 with the database's URL", path)
	case strings.HasPrefix(address, "sqlite:"):
		return address, nil
	case strings.Contains(address, "?"):
		return address + "&lockstep_url_file=" + url.QueryEscape(path), nil
	}
	return address + "?lockstep_url_file=" + url.QueryEscape(path), nil
}

// CutURLFile separates a result of ReadAddress. path is empty for any other address.
func CutURLFile(address string) (own, path string, _ error) {
	match := urlFileOption.FindStringSubmatch(address)
	if match == nil {
		return address, "", nil
	}
	path, err := url.QueryUnescape(match[1])
	if err != nil {
		return "", "", fmt.Errorf("the option lockstep_url_file: %w", err)
	}
	return strings.TrimSuffix(address, match[0]), path, nil
}

func trimAddress(raw []byte) string {
	return strings.TrimSpace(strings.TrimPrefix(string(raw), "\ufeff"))
}
