package recovery

import (
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

// AwaitsRecord reports whether a rebuilt transaction must stay in doubt although a confirmed branch proves its commit.
//
// The commit would confirm each of its holds by name. A client may have made one of them without registering it, after the
// commit check or at a database that the check did not ask. Only the failed region's record shows which holds belong to the commit.
func AwaitsRecord(s *txn.State, tries []Try) bool {
	return slices.ContainsFunc(tries, func(t Try) bool {
		return t.State == Tried && t.ByClient && slices.ContainsFunc(s.Branches, func(b txn.Branch) bool {
			return b.ID == t.Branch && strings.HasSuffix(b.Confirm, SettlePath)
		})
	})
}
