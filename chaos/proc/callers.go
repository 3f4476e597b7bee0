package proc

import (
	"cmp"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"

	"github.com/lockstep-tx/lockstep/chaos/netproxy"
)

// byCaller returns an address that leads to the target of the region whose first coordinator connects, or else to the fallback.
func (b *builder) byCaller(name string, targets map[*Region]string, fallback string) string {
	var front atomic.Pointer[net.TCPAddr]
	listen := b.through(nil, netproxy.Route{Name: name, To: fallback, Choose: func(client net.Addr) (string, error) {
		inode, err := socketInode(client.(*net.TCPAddr), cmp.Or(front.Load(), &net.TCPAddr{}))
		if err != nil {
			return "", fmt.Errorf("find the socket of %s: %w", client, err)
		}
		for region, target := range targets {
			if found, err := hasSocket(region.Coordinators[0].PID(), inode); found || err != nil {
				return target, err
			}
		}
		return fallback, nil
	}})
	address, err := net.ResolveTCPAddr("tcp", listen)
	b.fail(err)
	front.Store(address)
	return listen
}

func hasSocket(pid int, inode uint32) (bool, error) {
	files, err := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid))
	name := fmt.Sprintf("socket:[%d]", inode)
	return slices.ContainsFunc(files, func(file string) bool {
		target, err := os.Readlink(file) // It fails if the file was just closed.
		return err == nil && target == name
	}), err
}
