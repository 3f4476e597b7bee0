package barrier

import (
	"crypto/sha256"
	"fmt"
	"strings"

	"github.com/lockstep-tx/lockstep/region/history"
)

// This file keeps apart the blocks of participants that share a barrier, as the sidecars of one database do.
//
// The table has no column for that, and its user may have no right to add one. A block's cause therefore ends with a digest of
// its participant's name. A block without that tag binds every participant, and an older release obeys every block.

const (
	ownerMark   = " #table:"
	ownerDigits = 16
	// damagedSuffix ends the column branch_id of a block that stops every try, so that no other block of the account hides it.
	damagedSuffix = "-damaged"
)

// owner returns "" unless the barrier knows its participant.
func (b *Barrier) owner() string {
	if b.entries == nil {
		return ""
	}
	return fmt.Sprintf("%.*x", ownerDigits/2, sha256.Sum256([]byte(b.entries.participant)))
}

// storedCause returns a cause as every database takes it, without a tag.
func storedCause(cause string) string {
	return strings.NewReplacer("\x00", "?", ownerMark, " table:").Replace(strings.ToValidUTF8(fmt.Sprintf("%.600s", cause), "?"))
}

func (b *Barrier) tagged(cause string) string {
	if b.owner() == "" {
		return cause
	}
	return cause + ownerMark + b.owner()
}

func untagged(cause string) string {
	if at := len(cause) - len(ownerMark) - ownerDigits; at >= 0 && strings.HasPrefix(cause[at:], ownerMark) {
		return cause[:at]
	}
	return cause
}

// storedBranch returns the column branch_id, which gives each participant's block without a branch its own key.
func (b *Barrier) storedBranch(block Block) string {
	switch {
	case block.Gid != "":
		return block.Branch
	case history.IsDamageBlock(block.Cause):
		return b.owner() + damagedSuffix
	}
	return b.owner()
}

// hasOtherTag is a condition on a row of the table.
func (b *Barrier) hasOtherTag() string {
	return "(cause LIKE '%" + ownerMark + strings.Repeat("_", ownerDigits) + "' AND cause NOT LIKE '%" + ownerMark + b.owner() + "')"
}

// bindsOwner is a condition on a row of the table. A barrier that does not know its participant obeys every block.
func (b *Barrier) bindsOwner() string {
	if b.owner() == "" {
		return "1 = 1"
	}
	return "NOT " + b.hasOtherTag()
}
