package workhealth

import (
	"errors"
	"fmt"
	"os"
	"syscall"
)

// spareDescriptors is more than the few that closing connections free in a process that has run out.
const spareDescriptors = 4

// CheckDescriptors fails if this process can open almost no more files or connections. To its callers, it then only seems frozen.
func CheckDescriptors() error {
	for range spareDescriptors {
		f, err := os.Open(os.DevNull)
		if errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE) {
			return fmt.Errorf("its process has run out of file descriptors (%w); raise its limit", errors.Unwrap(err))
		}
		if err == nil { // Any other error says nothing about descriptors.
			defer func() { _ = f.Close() }() // Nothing was written.
		}
	}
	return nil
}
