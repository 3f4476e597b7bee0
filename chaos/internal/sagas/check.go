package sagas

import (
	"fmt"
	"slices"

	"github.com/lockstep-tx/lockstep/chaos/check"
	"github.com/lockstep-tx/lockstep/chaos/history"
)

// This file compares the participant's state with the coordinators' answers.

// Promise is the title of the check.
const Promise = "every saga is wholly applied or wholly compensated as answered, and exactly the committed messages are delivered"

const violationsMax = 10

// Check judges every transaction so far. Finish must have succeeded.
func (w *Workload) Check() check.Result {
	w.mu.Lock()
	violations := slices.Clone(w.strays)
	w.mu.Unlock()
	all := w.transactions()
	sagas, messages := map[history.Value]int{}, map[history.Value]int{}
	for _, t := range all {
		t.locked(func() {
			for _, text := range slices.Concat(t.violations, t.wrongEnds()) {
				violations = append(violations, fmt.Sprintf("%s (%s): %s", t.gid, t.name, text))
			}
			if t.isMessage {
				messages[t.answer]++
			} else {
				sagas[t.answer]++
			}
		})
	}
	return check.Result{ID: "sagas", Title: Promise, Examined: len(all), Required: true, Armed: sagas[history.Committed] > 0,
		Count: len(violations), Violations: violations[:min(len(violations), violationsMax)],
		Arming: fmt.Sprintf("%d sagas committed and %d aborted, %d messages committed and %d aborted",
			sagas[history.Committed], sagas[history.Aborted], messages[history.Committed], messages[history.Aborted])}
}

// wrongEnds describes what is wrong with the transaction's final state.
func (t *transaction) wrongEnds() (wrong []string) {
	inEffect := t.stepsInEffect()
	if t.isRejected {
		if t.state != [stepCount]step{} {
			return []string{"it was answered 429, but its steps were called"}
		}
		return nil
	}
	outcome := t.answer
	if outcome == history.None { // The coordinators have forgotten it, so only its effects show the outcome.
		outcome = history.Aborted
		if inEffect > 0 {
			outcome = history.Committed
		}
	}
	if want := map[history.Value]int{history.Committed: stepCount}[outcome]; inEffect != want {
		wrong = append(wrong, fmt.Sprintf("%d of %d steps are in effect, but its answer is %q", inEffect, stepCount, t.answer))
	}
	want := t.want
	if t.isMessage && t.isPrepared && t.local != history.None {
		want = t.local
	}
	if want != history.None && outcome != want {
		wrong = append(wrong, fmt.Sprintf("it is %s, but its participant's answers require that it is %s", outcome, want))
	}
	return wrong
}
