package admin

import (
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

// Unregistered returns the name in the branch's URL if its call is waiting for that participant to be registered, and otherwise "".
func (b *Branch) Unregistered() string {
	rest, isNamed := strings.CutPrefix(b.URL, "lockstep://")
	if !isNamed || !b.isOpen() || !strings.Contains(b.LastError, "no participant of that name") {
		return ""
	}
	name, _, _ := strings.Cut(rest, "/")
	return name
}

func (b *Branch) isOpen() bool { return b.Status == txn.OpPending.String() || b.Status == "calling" }

// nextIfUnregistered returns the command for a transaction that waits for an unregistered participant, or "".
// It suggests a stop only when no other cancel is pending, because a stop would leave that branch's hold in place.
func nextIfUnregistered(s *txn.State, branches []Branch) string {
	var isWaiting, hasOthers bool
	for i := range branches {
		if b := &branches[i]; b.Unregistered() != "" {
			isWaiting = true
		} else if b.isOpen() && s.Branches[i].Two.Status == txn.OpPending {
			hasOthers = true
		}
	}
	switch {
	case !isWaiting || s.Stopped || s.InDoubt:
		return ""
	case s.Phase == txn.PhaseAborting && !hasOthers:
		return "lockstep tx stop " + word(string(s.Gid)) + "  # if the name is misspelled; otherwise register the participant"
	}
	return "lockstep participant list  # compare the names, and register the participant if it is missing"
}
