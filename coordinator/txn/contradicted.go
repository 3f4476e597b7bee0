package txn

import (
	"strings"
)

// contradiction is the barrier's answer to a cancel of a confirmed branch.
const contradiction = "confirm and cancel contradict each other"

// WaiveCancels lets an abort finish without the cancels of branches that another region has confirmed. Those can never succeed.
// Only a settlement sends it. All other cancels remain pending and become due.
type WaiveCancels struct {
	At    int64
	Epoch uint64
	// Confirmed is a branch that an inspection has found confirmed, or "". Inspected is false in the events of releases up to
	// d8093132, which knew such branches by the text of their last error.
	Confirmed BranchID
	Inspected bool
}

func (WaiveCancels) isEvent() {}

func (w *work) waiveCancels(e WaiveCancels) {
	if w.s.Phase != PhaseAborting {
		return
	}
	w.dueNow()
	for i := range w.s.Branches {
		two := &w.s.Branches[i].Two
		confirmed := e.Confirmed == w.s.Branches[i].ID || !e.Inspected && strings.Contains(two.LastError, contradiction)
		if two.Status == OpPending && confirmed {
			two.Status, two.InFlight, two.DoneAt = OpDone, false, w.at
		}
	}
	w.advance()
}
