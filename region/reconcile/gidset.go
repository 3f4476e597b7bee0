package reconcile

import (
	"crypto/sha256"
	"slices"
)

// gidSet is a set of gids. It keeps only their hashes, because a scan's window can have millions.
type gidSet map[[16]byte]bool

func gidKey(gid string) [16]byte {
	sum := sha256.Sum256([]byte(gid))
	return [16]byte(sum[:16])
}

func (s gidSet) add(gid string) { s[gidKey(gid)] = true }

func (s gidSet) has(gid string) bool { return s[gidKey(gid)] }

// gidSets is the union of some sets.
type gidSets []gidSet

func (all gidSets) has(gid string) bool {
	key := gidKey(gid)
	return slices.ContainsFunc(all, func(s gidSet) bool { return s[key] })
}

// recentGids has the gids of a watch's last windows. A replica posts a transaction after it has finished, often in the next window.
type recentGids struct{ windows gidSets }

// with returns the gids of a scan and of the last windows. It keeps those of a new window. r may be nil.
func (r *recentGids) with(seen gidSet, how pass) gidSets {
	const kept = 2
	if r == nil || how != quickPass {
		return gidSets{seen}
	}
	r.windows = append(r.windows[max(0, len(r.windows)-kept):], seen)
	return r.windows
}
