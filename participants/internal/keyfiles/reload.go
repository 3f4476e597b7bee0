// Package keyfiles reads certificates, keys and tokens from files, and reloads them when the files change.
package keyfiles

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync"
	"time"
)

const reloadInterval = time.Second

// Value is the parsed content of some files. It is safe for concurrent use.
type Value[T any] struct {
	files []string
	parse func(contents [][]byte) (T, error)
	log   *slog.Logger

	mu       sync.Mutex
	checked  time.Time
	contents [][]byte
	value    T
}

func watch[T any](log *slog.Logger, parse func([][]byte) (T, error), files ...string) (*Value[T], error) {
	v := &Value[T]{files: files, parse: parse, log: log}
	if _, err := v.load(); err != nil {
		return nil, err
	}
	return v, nil
}

func (v *Value[T]) load() (changed bool, err error) {
	v.checked = time.Now()
	contents := make([][]byte, len(v.files))
	for i, file := range v.files {
		raw, err := os.ReadFile(file)
		if err != nil {
			return false, err
		}
		contents[i] = bytes.ReplaceAll(raw, []byte("\ufeff"), nil) // Concatenated files can have several byte order marks.
	}
	if slices.EqualFunc(contents, v.contents, bytes.Equal) {
		return false, nil
	}
	value, err := v.parse(contents)
	if err != nil {
		return false, fmt.Errorf("%s: %w", strings.Join(v.files, " and "), err)
	}
	v.contents, v.value = contents, value
	return true, nil
}

// Get returns the last valid content.
func (v *Value[T]) Get() T {
	v.mu.Lock()
	defer v.mu.Unlock()
	if time.Since(v.checked) >= reloadInterval {
		if changed, err := v.load(); err != nil {
			v.log.Error("cannot reload credentials; the previous ones stay in use", "err", err)
		} else if changed {
			v.log.Info("reloaded credentials", "file", v.files[0])
		}
	}
	return v.value
}

// Token reads a file that holds one bearer token.
func Token(file string, log *slog.Logger) (*Value[string], error) {
	return watch(log, func(contents [][]byte) (string, error) {
		token := strings.TrimSpace(string(contents[0]))
		if token == "" || strings.ContainsFunc(token, func(r rune) bool { return r <= ' ' || r > '~' }) {
			return "", errors.New("the file must hold one token in ASCII and nothing else")
		}
		return token, nil
	}, file)
}

// Parsed reads a file with parse.
func Parsed[T any](file string, log *slog.Logger, parse func([]byte) (T, error)) (*Value[T], error) {
	return watch(log, func(contents [][]byte) (T, error) { return parse(contents[0]) }, file)
}
