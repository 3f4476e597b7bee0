package txn

import (
	"errors"
	"testing"
)

func twoBranchPayment(opt Options) Execute {
	return Execute{At: t0, Epoch: 1, Spec: Spec{Mode: ModeTCC, Digest: "body", Opt: opt, Branches: []Branch{
		{ID: "pay", Try: "t", Confirm: "c", Cancel: "x"}, {ID: "receive", Try: "t", Confirm: "c", Cancel: "x"},
	}}}
}

func TestAnAbortDuringRecoveryNeedsProof(t *testing.T) {
	t.Parallel()
	reply := func(id BranchID, outcome Outcome, recovering, promoted bool) Event {
		return Reply{At: t0, Epoch: 1, Branch: id, Op: OpTry, Attempt: 1, Outcome: outcome, Recovering: recovering, Promoted: promoted}
	}
	atRisk, late := reply("pay", Refused, true, true), t0+DefaultTimeout.Milliseconds()
	for name, c := range map[string]struct {
		opt      Options
		events   []Event
		withheld bool
	}{
		"a promoted replica refuses": {events: []Event{atRisk, Tick{At: late, Epoch: 1}}, withheld: true},
		"timeout":                    {events: []Event{Tick{At: late, Epoch: 1, Recovering: true}}, withheld: true},
		"retry after the deadline":   {events: []Event{Retry{At: late, Epoch: 1, Recovering: true}}, withheld: true},
		"retry limit":                {opt: Options{RetryLimit: 1}, events: []Event{reply("pay", Unknown, true, false), reply("receive", Unknown, true, false)}, withheld: true},
		"a survivor refuses":         {events: []Event{reply("pay", Refused, true, false)}},
		"a survivor refuses later":   {events: []Event{atRisk, reply("receive", Refused, true, false)}},
		"the slot never failed":      {events: []Event{reply("pay", Refused, false, true)}},
		"global durability":          {opt: Options{Durability: Global}, events: []Event{atRisk}},
	} {
		s := mustStep(mustStep(gidState("g"), twoBranchPayment(c.opt)), c.events...)
		if s.AbortWithheld() != c.withheld || (s.Phase == PhaseAborting) == c.withheld {
			t.Errorf("%s: phase %s, withheld %v", name, s.Phase, s.AbortWithheld())
		}
		if _, _, err := Step(s, Resolve{At: late, Epoch: 1, Commit: true, Reason: "evidence"}); (err == nil) != c.withheld {
			t.Errorf("%s: commit by evidence: %v", name, err)
		}
	}
}

func TestARepeatOfAReconstructedTransactionGetsItsOutcome(t *testing.T) {
	t.Parallel()
	url := "lockstep://wallet" + SettlePath
	doubt := State{Gid: "g", Mode: ModeTCC, Phase: PhasePrepared, InDoubt: true, Branches: []Branch{{ID: "receive", Confirm: url, Cancel: url}}}
	execute := twoBranchPayment(Options{})
	for _, repeat := range []Event{execute, Prepare(execute)} {
		var refusal *Error
		if _, _, err := Step(doubt, repeat); !errors.As(err, &refusal) || refusal.Code != CodeInDoubt {
			t.Errorf("%T while in doubt: %v", repeat, err)
		}
		for _, commit := range []bool{true, false} {
			s, _, err := Step(mustStep(doubt, Resolve{At: t0, Commit: commit, Reason: "operator"}), repeat)
			if err != nil || !s.Phase.Decided() || s.Phase.Commit() != commit {
				t.Errorf("%T after commit=%v: %s, %v", repeat, commit, s.Phase, err)
			}
		}
	}
}

func TestSagasAndClientDrivenTCCWithholdTheirAbort(t *testing.T) {
	t.Parallel()
	late := t0 + DefaultTimeout.Milliseconds()
	saga := Submit{At: t0, Epoch: 1, Spec: twoBranchPayment(Options{Timeout: DefaultTimeout}).Spec}
	saga.Spec.Mode = ModeSaga
	begin, global := Prepare(twoBranchPayment(Options{})), Prepare(twoBranchPayment(Options{Durability: Global}))
	abort, timeout := Abort{At: t0, Epoch: 1, Recovering: true}, Tick{At: late, Epoch: 1, Recovering: true}
	for name, c := range map[string]struct {
		begin, end Event
		withheld   bool
	}{
		"the client aborts":            {begin, abort, true},
		"the client aborts an Execute": {twoBranchPayment(Options{}), abort, true},
		"the client disappears":        {begin, timeout, true},
		"a saga times out":             {saga, timeout, true},
		"a survivor refuses a saga":    {saga, Reply{At: t0, Epoch: 1, Branch: "pay", Op: OpAction, Attempt: 1, Outcome: Refused, Recovering: true}, false},
		"global durability":            {global, abort, false},
		"the slot never failed":        {begin, Abort{At: t0, Epoch: 1}, false},
	} {
		if s := mustStep(gidState("g"), c.begin, c.end); s.AbortWithheld() != c.withheld || s.Phase.Decided() == c.withheld {
			t.Errorf("%s: phase %s, withheld %v", name, s.Phase, s.AbortWithheld())
		}
	}
}

func TestAnAbortDuringRecoveryCancelsTriesThatOnlyTheFailedRegionMade(t *testing.T) {
	t.Parallel()
	execute := twoBranchPayment(Options{})
	execute.Spec.Branches[1].After = []int{0}
	s := mustStep(gidState("g"), execute, Reply{At: t0, Epoch: 1, Branch: "pay", Op: OpTry, Attempt: 1, Outcome: Refused, Recovering: true})
	if !s.Branches[1].Two.InFlight {
		t.Errorf("the second branch is not cancelled: %+v", s.Branches[1].Two)
	}
}

// A decision's record has no call states, so nothing marks a message's first phase as skipped.
func TestAMessageRecoveredFromItsDecisionFinishes(t *testing.T) {
	t.Parallel()
	s := State{Gid: "g", Mode: ModeMsg, Phase: PhaseCommitting, DecidedAt: t0, Branches: []Branch{{ID: "01", Confirm: "c"}}}
	if s = mustStep(s, Tick{At: t0}, Reply{At: t0, Branch: "01", Op: OpAction, Attempt: 1, Outcome: Done}); s.Phase != PhaseCommitted {
		t.Errorf("it is %s", s.Phase)
	}
}

func TestAnInspectionAndNotAnErrorsTextWaivesACancel(t *testing.T) {
	t.Parallel()
	s := mustStep(gidState("g"), Prepare(twoBranchPayment(Options{})), Abort{At: t0, Epoch: 1},
		Reply{At: t0, Branch: "pay", Op: OpCancel, Attempt: 1, Outcome: Unknown, Text: "no account named " + contradiction},
		Reply{At: t0, Branch: "receive", Op: OpCancel, Attempt: 1, Outcome: Unknown, Text: "timeout"}, WaiveCancels{At: t0, Inspected: true, Confirmed: "receive"})
	if pay, receive := s.Branches[0].Two.Status, s.Branches[1].Two.Status; pay != OpPending || receive != OpDone {
		t.Errorf("the cancels are %v and %v", pay, receive)
	}
}

func TestOnlyCancelsOfConfirmedBranchesAreWaived(t *testing.T) {
	t.Parallel()
	s := mustStep(gidState("g"), Prepare(twoBranchPayment(Options{})), Abort{At: t0, Epoch: 1},
		Reply{At: t0, Branch: "pay", Op: OpCancel, Attempt: 1, Outcome: Unknown, Text: "timeout"},
		Reply{At: t0, Branch: "receive", Op: OpCancel, Attempt: 1, Outcome: Unknown, Text: "status 500: " + contradiction}, WaiveCancels{At: t0})
	if s.Phase != PhaseAborting {
		t.Fatalf("it is %s with a cancel that timed out", s.Phase)
	}
	if s = mustStep(s, Reply{At: t0, Branch: "pay", Op: OpCancel, Attempt: 2, Outcome: Done}); s.Phase != PhaseAborted {
		t.Errorf("it is %s", s.Phase)
	}
}

func TestOnlyAnOperatorsAbortGetsItsLabel(t *testing.T) {
	t.Parallel()
	doubt := mustStep(gidState("g"), Prepare(twoBranchPayment(Options{})))
	doubt.InDoubt, doubt.Labels = true, map[string]string{"order": "7"}
	for e, want := range map[Resolve]string{{ByOperator: true}: "true", {ByOperator: true, Commit: true}: "", {}: ""} {
		e.At, e.Epoch, e.Reason = t0, 1, "why"
		if s := mustStep(doubt, e); s.Labels[OperatorLabel] != want || s.Labels["order"] != "7" || len(doubt.Labels) != 1 {
			t.Errorf("%+v: the labels went from %v to %v", e, doubt.Labels, s.Labels)
		}
	}
}
