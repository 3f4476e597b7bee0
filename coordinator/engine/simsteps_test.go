package engine_test

import (
	"fmt"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

// steppedApp is the client and the participants of one saga, workflow or XA transaction in an openSim.
type steppedApp struct {
	*openSim
	gid  txn.Gid
	spec txn.Spec
	// script has the requests that are not acknowledged yet.
	script []txn.Event
	asked  *engine.Asked
	// mayBeInFlight lists the holders that may still have a request.
	mayBeInFlight []*openHolder

	acknowledged []txn.Event
	toldAbsent   bool
	told         txn.Phase
	steps        map[txn.BranchID]*barrier
	irreversible txn.BranchID
	mayBeStopped bool
}

// barrier is one step at its participant. As in DTM's barrier, a refusal leaves no row.
type barrier struct{ hasRow, isApplied, wasRefused, isCommitted, isRolledBack bool }

func newSteppedApp(s *openSim, gid txn.Gid) *steppedApp {
	a := &steppedApp{openSim: s, gid: gid, steps: map[txn.BranchID]*barrier{}}
	ids := []txn.BranchID{"01", "02", "03", "04"}
	for _, id := range ids {
		a.steps[id] = &barrier{}
	}
	switch s.rng.IntN(6) {
	case 0:
		a.spec.Mode = txn.ModeWorkflow
		a.script = []txn.Event{txn.Prepare{Spec: a.spec}}
		for _, id := range ids {
			a.script = append(a.script, txn.RegisterStep{Step: txn.WorkflowStep{Branch: id, Op: "action"}})
		}
		a.script = append(a.script, txn.EndWorkflow{Commit: true})
	case 1:
		a.spec.Mode = txn.ModeXA
		a.script = []txn.Event{txn.Prepare{Spec: a.spec}}
		for _, id := range ids[:2] {
			a.script = append(a.script, txn.Register{Mode: txn.ModeXA, Branch: txn.Branch{ID: id, Confirm: "http://xa", Cancel: "http://xa"}})
		}
		a.script = append(a.script, txn.Submit{Spec: a.spec})
	default:
		a.drawSaga(ids)
	}
	return a
}

// drawSaga ends in an irreversible step, or can give up. The manual forbids both together.
func (a *steppedApp) drawSaga(ids []txn.BranchID) {
	a.spec = txn.Spec{Mode: txn.ModeSaga, Opt: txn.Options{RetryInterval: time.Second}}
	after := [][][]int{{nil, {0}, {1}, {2}}, {nil, nil, {0}, {1, 2}}}[a.rng.IntN(2)]
	for i, id := range ids {
		a.spec.Branches = append(a.spec.Branches, txn.Branch{ID: id, Try: "http://do", Cancel: "http://undo", After: after[i]})
	}
	switch a.rng.IntN(4) {
	case 0:
		a.spec.Opt.RetryLimit = 1
	case 1:
		a.irreversible, a.spec.Branches[3].Cancel = ids[3], ""
	default:
		a.spec.Opt.Timeout = time.Duration(1+a.rng.IntN(12)) * time.Second
	}
	a.script = []txn.Event{txn.Submit{Spec: a.spec}}
	if a.rng.IntN(3) == 0 {
		a.script = slices.Insert(a.script, 0, txn.Event(txn.Prepare{Spec: a.spec}))
	}
	if a.mayBeStopped = a.rng.IntN(5) == 0; a.mayBeStopped {
		a.script = append(a.script, txn.Stop{}, txn.Retry{})
	}
}

// act takes the answer to the last request, and then repeats it, sends the next one, or queries.
func (a *steppedApp) act(h *openHolder) {
	if a.asked != nil {
		_, isAnswered, err := a.asked.Answer()
		if isAnswered && err == nil {
			a.acknowledged, a.script = append(a.acknowledged, a.script[0]), a.script[1:]
		}
		if isAnswered || a.rng.IntN(8) == 0 {
			a.asked = nil
		}
	}
	if a.rng.IntN(4) == 0 {
		a.query(h)
	} else if a.asked == nil && len(a.script) > 0 && !a.toldAbsent {
		a.asked = h.core.Ask(a.now, engine.Request{Gid: a.gid, Event: a.script[0], Want: engine.WantAccepted})
		a.mayBeInFlight = append(a.mayBeInFlight, h)
		a.drain(h)
	}
}

func (a *steppedApp) read(h *openHolder) (state txn.State, isAnswered bool) {
	asked := h.core.Ask(a.now, engine.Request{Gid: a.gid, Want: engine.WantAccepted})
	a.drain(h)
	reply, isAnswered, err := asked.Answer()
	return reply.State, isAnswered && err == nil
}

// query gives up on a saga that is reported as absent, once none of its requests can still arrive.
func (a *steppedApp) query(h *openHolder) {
	state, isAnswered := a.read(h)
	if isAnswered && state.Phase.Decided() {
		a.learn(state.Phase)
	}
	_, isOpen := a.open[a.gid]
	isConfirmed := h == a.current() && (!isOpen || a.mutant == keepOrphans)
	if isAbsent := isAnswered && state.Phase == txn.PhaseNone; isAbsent && isConfirmed && a.spec.Mode == txn.ModeSaga && len(a.mayBeInFlight) > 0 && !a.isInFlight() {
		a.toldAbsent = true
	}
}

func (a *steppedApp) isInFlight() bool {
	isOwn := func(w openWrite) bool { return w.Gid == a.gid }
	isUnsaved := func(h *openHolder) bool { return h.core.Holds(0) && !h.core.Quiet(a.gid) }
	return slices.ContainsFunc(a.writes, isOwn) || slices.ContainsFunc(a.repeated, isOwn) || slices.ContainsFunc(a.mayBeInFlight, isUnsaved)
}

func (a *steppedApp) learn(phase txn.Phase) {
	if a.told != txn.PhaseNone && a.told.Commit() != phase.Commit() {
		a.fail("%s was reported as %s, and later as %s", a.gid, a.told, phase)
	}
	a.told = phase
}

// resume is an operator's retry of a stopped saga.
func (a *steppedApp) resume() {
	state, isAnswered := a.read(a.current())
	if a.mayBeStopped && isAnswered && state.Stopped {
		a.current().core.Ask(a.now, engine.Request{Gid: a.gid, Event: txn.Retry{}, Want: engine.WantAccepted})
	}
}

func (a *steppedApp) serve(call *engine.Call, mayFail bool) txn.Outcome {
	step, dice := a.steps[call.Branch], 9
	if mayFail {
		dice = a.rng.IntN(10)
	}
	switch {
	case dice == 0:
		return txn.Ongoing
	case call.Op == txn.OpCommit:
		step.isCommitted = true
	case call.Op == txn.OpRollback:
		step.isRolledBack = true
	case call.Op == txn.OpCompensate:
		a.requireReady(call.Branch)
		if !step.wasRefused || a.mutant != skipRefused {
			step.hasRow, step.isApplied = true, false
		}
	case step.hasRow:
	case dice == 1 && call.Branch != a.irreversible:
		step.wasRefused = true
		return txn.Refused
	default:
		step.hasRow, step.isApplied = true, true
	}
	if dice == 2 {
		return txn.Unknown
	}
	return txn.Done
}

// requireReady fails for the compensation of a step that could not have started. Its participant may be down, and delay the refund.
func (a *steppedApp) requireReady(id txn.BranchID) {
	i := slices.IndexFunc(a.spec.Branches, func(b txn.Branch) bool { return b.ID == id })
	for _, j := range a.spec.Branches[i].After {
		if !a.steps[a.spec.Branches[j].ID].hasRow && a.mutant != abortOnFailover {
			a.fail("%s: step %s is compensated, although it was never ready", a.gid, id)
		}
	}
}

// audit compares the outcome with the participants and with all that the client was told.
func (a *steppedApp) audit() txn.Phase {
	state, _ := a.read(a.current())
	if state.Phase.Decided() {
		a.learn(state.Phase)
		decision, err := record.FromParts(a.decisions[a.gid], nil, record.Head{}, record.Head{}, 0, 0)
		if err != nil || decision.State.Phase.Commit() != state.Phase.Commit() {
			a.fail("%s is %s without that decision in the arbiter: %v", a.gid, state.Phase, err)
		}
	}
	for _, request := range a.acknowledged {
		if problem := a.lost(request, &state); problem != "" {
			a.fail("%s is %s: %s", a.gid, state.Phase, problem)
		}
	}
	for _, b := range a.spec.Branches {
		if isApplied := a.steps[b.ID].isApplied; isApplied != (state.Phase == txn.PhaseCommitted) || isApplied && a.toldAbsent {
			a.fail("%s is %s, step %s is applied: %v, and it was reported as absent: %v", a.gid, state.Phase, b.ID, isApplied, a.toldAbsent)
		}
	}
	return state.Phase
}

// lost says what is missing of an acknowledged request.
func (a *steppedApp) lost(request txn.Event, state *txn.State) string {
	switch r := request.(type) {
	case txn.Submit, txn.EndWorkflow:
		if !state.Phase.Finished() || a.spec.Mode != txn.ModeSaga && !state.Phase.Commit() {
			return "its submit was acknowledged"
		}
	case txn.Prepare:
		if state.Phase == txn.PhaseNone && a.spec.Mode.IsStepwise() {
			return "its prepare was acknowledged"
		}
	case txn.RegisterStep:
		if !slices.ContainsFunc(state.Steps, func(s txn.WorkflowStep) bool { return s.Branch == r.Step.Branch }) {
			return fmt.Sprintf("its step %s is lost", r.Step.Branch)
		}
	case txn.Register:
		if branch := a.steps[r.Branch.ID]; branch.isCommitted != state.Phase.Commit() || branch.isCommitted == branch.isRolledBack {
			return fmt.Sprintf("its branch %s is %+v", r.Branch.ID, branch)
		}
	}
	return ""
}
