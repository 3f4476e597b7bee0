//go:build unix

package barrier

import (
	"fmt"
	"syscall"
)

// fileIdentity is the same for every path that leads to a file.
func fileIdentity(path string) (string, error) {
	var file syscall.Stat_t
	if err := syscall.Stat(path, &file); err != nil {
		return "", fmt.Errorf("stat %s: %w", path, err)
	}
	return fmt.Sprint(file.Dev, ":", file.Ino), nil
}
