package local

import (
	"errors"
	"fmt"
	"net"
	"runtime"
	"syscall"
	"testing"
)

// The reservation is in the kernel, so it also holds against other test processes.
func TestAPortStaysReservedWhileNothingListens(t *testing.T) {
	ports, err := FreePorts(1)
	if err != nil {
		t.Fatal(err)
	}
	runtime.GC() // would close a socket that nothing refers to
	if err := reserve(ports[0]); !errors.Is(err, syscall.EADDRINUSE) {
		t.Errorf("reserving port %d again: %v", ports[0], err)
	}
	l, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", ports[0]))
	if err != nil {
		t.Fatal(err)
	}
	if err := l.Close(); err != nil {
		t.Error(err)
	}
}
