package proc

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"net"
	"runtime"
	"syscall"
)

// These values are Linux's; see netlink(7) and sock_diag(7). Package syscall lacks them on other systems.
const (
	netlinkFamily    = 16
	sockDiagProtocol = 4
	closeOnExec      = 0x80000
	sockDiagByFamily = 20
	netlinkRequest   = 1
	netlinkHeaderLen = 16
	inodeOffset      = netlinkHeaderLen + 68
)

// socketQuery is a struct nlmsghdr and a struct inet_diag_req_v2.
type socketQuery struct {
	Length                uint32
	Type, Flags           uint16
	_                     uint64
	Family, Protocol      uint8
	_                     uint16
	States                uint32
	LocalPort, RemotePort [2]byte
	Local, Remote         [16]byte
	_                     uint32
	Cookie                uint64
}

// socketInode returns the inode of a TCP socket over IPv4.
// netlink.SocketGet would scan the kernel's whole table, and so take the cores from an overloaded deployment that reconnects.
func socketInode(local, remote *net.TCPAddr) (uint32, error) {
	if runtime.GOOS != "linux" {
		return 0, errors.ErrUnsupported
	}
	query := socketQuery{Type: sockDiagByFamily, Flags: netlinkRequest, Family: syscall.AF_INET, Protocol: syscall.IPPROTO_TCP, States: math.MaxUint32, Cookie: math.MaxUint64}
	query.Length = uint32(binary.Size(query))
	binary.BigEndian.PutUint16(query.LocalPort[:], uint16(local.Port))
	binary.BigEndian.PutUint16(query.RemotePort[:], uint16(remote.Port))
	copy(query.Local[:], local.IP.To4())
	copy(query.Remote[:], remote.IP.To4())
	answer, err := askKernel(query)
	if err != nil {
		return 0, fmt.Errorf("look up the socket of %v: %w", local, err)
	}
	if len(answer) < inodeOffset+4 || binary.NativeEndian.Uint16(answer[4:]) != sockDiagByFamily {
		return 0, fmt.Errorf("the kernel knows no socket from %v to %v", local, remote)
	}
	return binary.NativeEndian.Uint32(answer[inodeOffset:]), nil
}

func askKernel(query socketQuery) (_ []byte, err error) {
	request, err := binary.Append(nil, binary.NativeEndian, query)
	if err != nil {
		return nil, err
	}
	fd, err := syscall.Socket(netlinkFamily, syscall.SOCK_DGRAM|closeOnExec, sockDiagProtocol)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, syscall.Close(fd)) }()
	if _, err := syscall.Write(fd, request); err != nil {
		return nil, err
	}
	answer := make([]byte, 1024)
	n, err := syscall.Read(fd, answer)
	return answer[:max(n, 0)], err
}
