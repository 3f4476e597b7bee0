package reconcile

import "crypto/sha256"

// gidSet is a set of gids. It keeps only their hashes, because a scan's window can have millions.
type gidSet map[[16]byte]bool

func gidKey(gid string) [16]byte {
	sum := sha256.Sum256([]byte(gid))
	return [16]byte(sum[:16])
}

func (s gidSet) add(gid string)      { s[gidKey(gid)] = true }
func (s gidSet) has(gid string) bool { return s[gidKey(gid)] }
