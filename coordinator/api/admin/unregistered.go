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
// It suggests a stop only when no pending cancel can have a hold to release, because a stop would leave that hold in place.
func nextIfUnregistered(s *txn.State, branches []Branch) string {
	var isWaiting, mayHold bool
	for i := range branches {
		b, stored := &branches[i], &s.Branches[i]
		name := b.Unregistered()
		isWaiting = isWaiting || name != ""
		wasNeverTried := name != "" && strings.HasPrefix(stored.Try, "lockstep://"+name+"/") && stored.One.Status != txn.OpDone
		mayHold = mayHold || b.isOpen() && stored.Two.Status == txn.OpPending && !wasNeverTried
	}
	switch {
	case !isWaiting || s.Stopped || s.InDoubt:
		return ""
	case s.Phase == txn.PhaseAborting && !mayHold:
		return "lockstep tx stop " + word(string(s.Gid)) + "  # if the name is misspelled; otherwise register the participant"
	}
	return "lockstep participant list  # compare the names, and register the participant if it is missing"
}
