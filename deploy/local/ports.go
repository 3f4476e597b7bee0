package local

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
)

// The ports are below the kernel's range for outgoing connections, which could take one before its server listens.
// devctl uses the ports from 20,000 up.
const (
	portLow  = 8_000
	portHigh = 20_000
	portTry  = 2_000
)

// given holds the sockets that reserve ports, so that they stay open until this process exits.
var given sync.Map

// reserve claims a TCP port by binding the UDP port of the same number. No other caller, in any process, can then claim it,
// even while the server that uses it is not listening.
func reserve(port int) error {
	socket, err := net.ListenPacket("udp", fmt.Sprintf("127.0.0.1:%d", port))
	if err == nil {
		given.Store(port, socket)
	}
	return err
}

func isFree(port int) bool {
	listener, err := net.Listen("tcp", fmt.Sprintf(":%d", port))
	return err == nil && listener.Close() == nil
}

// FreePorts reserves n TCP ports that are free on all addresses. It is safe for concurrent use.
func FreePorts(n int) (ports []int, _ error) {
	for range portTry {
		if len(ports) == n {
			return ports, nil
		}
		if port := portLow + rand.IntN(portHigh-portLow); reserve(port) == nil && isFree(port) {
			ports = append(ports, port)
		}
	}
	return nil, errors.New("no free ports")
}

// FreeAddrs is FreePorts for loopback addresses.
func FreeAddrs(n int) (addrs []string, _ error) {
	ports, err := FreePorts(n)
	for _, port := range ports {
		addrs = append(addrs, fmt.Sprintf("127.0.0.1:%d", port))
	}
	return addrs, err
}
