package build

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
)

// Programs returns a directory with lockstep, lockstep-participants and lockstep-chaos for tests to run.
// All test packages share the directory, so they must not write to it.
//
// make builds the programs once and names the directory in LOCKSTEP_TEST_BIN. Without that variable, or with build tags,
// Programs builds them under bin/, where go build relinks only those that are out of date.
func Programs(tags string) (dir string, err error) {
	if dir := os.Getenv("LOCKSTEP_TEST_BIN"); dir != "" && tags == "" {
		NoteSources()
		return dir, nil
	}
	root := moduleRoot()
	if root == "" {
		return "", errors.New("build the test programs: the working directory is not in a Go module")
	}
	dir = filepath.Join(root, "bin", "test", tags)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	lock, err := os.Open(dir)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, lock.Close()) }()
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX); err != nil {
		return "", fmt.Errorf("lock %s: %w", dir, err)
	}
	cmd := ForTest("-tags", tags, "-ldflags", "-s -w", "-o", dir+"/",
		"./coordinator/cmd/lockstep", "./participants/cmd/lockstep-participants", "./chaos/cmd/lockstep-chaos")
	cmd.Dir = root
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build the test programs: %w\n%s", err, out)
	}
	return dir, nil
}
