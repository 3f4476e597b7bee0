package outcome

// Hold precedes the payload of a pending entry that replaces its branch's row in lockstep_touched. No JSON text starts with it.
// The entry's account gives that row's slot, and the Hold its durability.
type Hold string

// The kinds of a pending entry.
const (
	Unmarked     Hold = ""
	RegionalHold Hold = "?"
	GlobalHold   Hold = "!"
)

// CutHold splits the stored text of a payload.
func CutHold(stored string) (_ Hold, payload string) {
	if h := Hold(stored[:min(1, len(stored))]); h == RegionalHold || h == GlobalHold {
		return h, stored[1:]
	}
	return Unmarked, stored
}

// Posted returns the mark of the outcome that a marked hold gets when it is posted.
func (h Hold) Posted() Mark {
	if h == GlobalHold {
		return ConfirmedGlobal
	}
	return Confirmed
}
