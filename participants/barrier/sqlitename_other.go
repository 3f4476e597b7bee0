//go:build !unix

package barrier

import "path/filepath"

func fileIdentity(path string) (string, error) { return filepath.EvalSymlinks(path) }
