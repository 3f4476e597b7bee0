package txn

import "strings"

// contradiction is the barrier's answer to a cancel of a confirmed branch.
const contradiction = "confirm and cancel contradict each other"

// WaiveCancels lets an abort finish without the cancels of branches that another region has confirmed. Those can never succeed.
// Only a settlement sends it. All other cancels remain pending and become due.
type WaiveCancels struct {
	At    int64
	Epoch uint64
}

func (WaiveCancels) isEvent() {}

func (w *work) waiveCancels() {
	if w.s.Phase != PhaseAborting {
		return
	}
	w.dueNow()
	for i := range w.s.Branches {
		if two := &w.s.Branches[i].Two; two.Status == OpPending && strings.Contains(two.LastError, contradiction) {
			two.Status, two.InFlight, two.DoneAt = OpDone, false, w.at
		}
	}
	w.advance()
}
