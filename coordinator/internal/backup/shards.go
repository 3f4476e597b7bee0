package backup

import (
	"fmt"
	"strings"
)

// This file names the files of a region with several journal databases or etcd clusters.

// numbered returns the name of the ith of count files, such as journal-1.dump. An only file has no number.
func numbered(name string, i, count int) string {
	if count == 1 {
		return name
	}
	return strings.Replace(name, ".", fmt.Sprintf("-%d.", i), 1)
}

// journals returns the names of the journal's dumps, in the order of its databases.
func (m *Manifest) journals() []string {
	return m.namesOf(func(f File) bool { return f.Engine != etcdEngine && f.Participant == "" })
}

// snapshots returns the names of the etcd snapshots, in the order of the clusters.
func (m *Manifest) snapshots() []string {
	return m.namesOf(func(f File) bool { return f.Engine == etcdEngine })
}

func (m *Manifest) namesOf(matches func(File) bool) (names []string) {
	for _, f := range m.Files {
		if matches(f) {
			names = append(names, f.Name)
		}
	}
	return names
}

// checkCounts fails unless the target has a store for each of the backup's. A seed takes only cluster 0's topics from etcd.
func (m *Manifest) checkCounts(target Target, mode Mode) error {
	if want, got := len(m.journals()), len(target.Journals); want != got {
		return fmt.Errorf("the backup has %d journal databases, and the configuration has %d; restore into the same number, which lockstep journal split can raise afterwards", want, got)
	}
	if want, got := len(m.snapshots()), max(len(target.Etcd), 1); want > 0 && want != got && mode != Seed {
		return fmt.Errorf("the backup has %d etcd clusters, and the configuration has %d; restore into the same number", want, got)
	}
	return nil
}
