package server

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
)

// unquoteMarker is a file in data directories that no release without --quoted-keys has used.
const unquoteMarker = "unquote-keys"

// chooseKeyRule implements --quoted-keys. An older release would derive another gid for a retry of an unquoted key and pay again.
// The default therefore unquotes only where there is neither another coordinator nor a release to roll back to.
func (s *Server) chooseKeyRule(context.Context) error {
	c := s.cfg
	if c.QuotedKeys != "auto" || !c.Embedded || c.RegionsFile != "" {
		s.unquoteKeys = c.QuotedKeys == "unquote"
		return nil
	}
	entries, err := os.ReadDir(c.DataDir)
	if len(entries) > 0 {
		s.unquoteKeys = slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() == unquoteMarker })
	} else if err == nil || errors.Is(err, fs.ErrNotExist) {
		s.unquoteKeys = true
		err = errors.Join(os.MkdirAll(c.DataDir, 0o700), os.WriteFile(filepath.Join(c.DataDir, unquoteMarker), nil, 0o600))
	}
	if err != nil {
		return fmt.Errorf("data-dir: %w", err)
	}
	return nil
}
