package txn

import "slices"

// This file has the rules for sagas and workflows, which do their work step by step before the decision.

// IsStepwise reports whether the mode is saga or workflow.
func (m Mode) IsStepwise() bool { return m == ModeSaga || m == ModeWorkflow }

// IsGlobalStepwise reports whether the transaction is a saga or workflow with global durability.
func (s *State) IsGlobalStepwise() bool { return s.Mode.IsStepwise() && s.Opt.Durability == Global }

// IsKeptStepwise reports whether the transaction is an undecided global saga or workflow.
//
// The arbiter stores each of its Saves before the region's store does, and calls and answers wait for both. No coordinator can
// therefore send an action that the arbiter's record does not show as ready. A survivor continues from that record as after a crash:
// it completes or compensates every step that a deposed coordinator may still send.
func (s *State) IsKeptStepwise() bool { return s.IsGlobalStepwise() && !s.Phase.Decided() }

// resume is an operator's commit of a global saga or workflow in doubt. Deciding at once would report steps that never ran as done,
// so its remaining steps run, without a timeout or retry limit. The record may be stale, so a later refusal compensates every step.
func (w *work) resume() {
	w.s.InDoubt, w.s.Stopped = false, false
	w.s.Opt.Timeout, w.s.Opt.RetryLimit = 0, 0
	if w.s.Mode == ModeSaga {
		w.s.Phase = PhaseRunning
	}
	w.own()
	for i := range w.s.Branches {
		one := &w.s.Branches[i].One
		one.Attempts = max(one.Attempts, 1)
	}
	w.touch()
	w.emit(Save{}, Answer{Accepted})
	w.advance()
}

// IsAheadOf reports whether a record shows a branch or a step that another record of the same transaction knows nothing of.
func (s *State) IsAheadOf(other *State) bool {
	if len(s.Branches) > len(other.Branches) || len(s.Steps) > len(other.Steps) {
		return true
	}
	for i := range s.Branches {
		if s.mayHaveRun(i) && !other.mayHaveRun(i) {
			return true
		}
	}
	return false
}

// UncompensatedStep returns a step that another record of the saga may have run, and whose compensation this aborted one has skipped.
func (s *State) UncompensatedStep(other *State) (id BranchID, found bool) {
	if isAbortedSaga := s.Mode == ModeSaga && s.Phase.Decided() && !s.Phase.Commit(); !isAbortedSaga || other.Mode != ModeSaga {
		return "", false
	}
	for i := range min(len(s.Branches), len(other.Branches)) {
		own, theirs := &s.Branches[i], &other.Branches[i]
		isSkipped := own.Two.Status == OpSkipped && !s.mayHaveRun(i)
		isOwed := theirs.Cancel != "" && theirs.Two.Status == OpPending && other.mayHaveRun(i)
		if isSkipped && isOwed {
			return own.ID, true
		}
	}
	return "", false
}

// IsClosing reports whether the row only says that a commit or rollback function has run, as those of DTM's SDK do.
// Limits leave room for such rows, because a workflow could not otherwise finish its rollback.
func (st *WorkflowStep) IsClosing() bool {
	return (st.Op == "commit" || st.Op == "rollback") && len(st.Data) == 0
}

// hasGlobalLimit reports whether GlobalBytesMax applies. A workflow would reach it only after a step had run.
func hasGlobalLimit(mode Mode, opt *Options) bool {
	return opt.Durability == Global && mode != ModeWorkflow
}

// MayAbortAfterIrreversibleStep reports whether a timeout or retry limit can abort a saga after a step without a compensation has run.
func (sp *Spec) MayAbortAfterIrreversibleStep() bool {
	canGiveUp := sp.Mode == ModeSaga && (sp.Opt.Timeout > 0 || sp.Opt.RetryLimit > 0)
	return canGiveUp && slices.ContainsFunc(sp.Branches, func(b Branch) bool { return b.Try != "" && b.Cancel == "" })
}

// Staggered is Reloaded for one of many sagas or workflows. It delays their calls, so that they are not due at once. No deadline changes.
//
// The delay is below its retry interval, and grows with the square of the time since its last progress: up to ten seconds after
// ten, and up to six minutes after one. One that was in flight therefore continues soon, and those that wait keep their usual pace.
func Staggered(s State, at int64) State {
	const evenMillis, longestMillis = 10_000, 24 * 3600 * 1000
	s = Reloaded(s)
	idle := min(max(at-s.UpdatedAt, 0), longestMillis)
	spread := min(s.retryInterval(), idle*idle/evenMillis)
	if spread <= 0 {
		return s
	}
	due := at + int64(hash64(s.Gid, CheckBackBranch)%uint64(spread))
	s.Query.NextAt = max(s.Query.NextAt, due)
	for i := range s.Branches {
		b := &s.Branches[i]
		if s.Phase.Decided() {
			b.Two.NextAt = due
		} else {
			b.One.NextAt = due
		}
	}
	return s
}
