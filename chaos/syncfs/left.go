package syncfs

import (
	"errors"
	"strconv"
	"strings"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"
)

// sweep takes away the mounts of dead processes. What is mounted elsewhere, in another container, is not seen here.
func sweep() error {
	all, err := mounts()
	if err != nil {
		return err
	}
	for dir, pid := range all {
		if errors.Is(unix.Kill(pid, 0), unix.ESRCH) {
			if err := detach(dir); err != nil {
				return err
			}
		}
	}
	return nil
}

// mounts are those of ours that are here, and the pids of whom they are for.
func mounts() (map[string]int, error) {
	all, err := procfs.GetMounts()
	out := map[string]int{}
	for _, m := range all {
		rest, ours := strings.CutPrefix(m.Source, owned)
		if pid, err := strconv.Atoi(rest); m.FSType == "fuse."+kind && ours && err == nil && pid > 0 {
			out[unescaped.Replace(m.MountPoint)] = pid
		}
	}
	return out, err
}

// unescaped is a path as mountinfo has it.
var unescaped = strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`)
