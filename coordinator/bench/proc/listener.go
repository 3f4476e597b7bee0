package proc

import (
	"fmt"
	"os"
	"slices"
	"sort"

	"github.com/prometheus/procfs"
)

// ListenerPID returns the process that listens on a local TCP port, the oldest when several share the socket (a server
// and its forked workers). It sees only processes whose file descriptors the caller may read.
func ListenerPID(port int) (int, error) {
	const stateListen = 0x0A
	fs, err := procfs.NewDefaultFS()
	if err != nil {
		return 0, err
	}
	listeners := map[string]bool{}
	for _, table := range []func() (procfs.NetTCP, error){fs.NetTCP, fs.NetTCP6} {
		sockets, err := table()
		if err != nil && !os.IsNotExist(err) {
			return 0, err
		}
		for _, s := range sockets {
			listeners[fmt.Sprintf("socket:[%d]", s.Inode)] = s.St == stateListen && s.LocalPort == uint64(port)
		}
	}
	all, err := fs.AllProcs()
	if err != nil {
		return 0, err
	}
	sort.Sort(all)
	for _, p := range all {
		files, err := p.FileDescriptorTargets() // It fails if the process has ended, or is another user's.
		if err == nil && slices.ContainsFunc(files, func(file string) bool { return listeners[file] }) {
			return p.PID, nil
		}
	}
	return 0, fmt.Errorf("no process found that listens on port %d", port)
}
