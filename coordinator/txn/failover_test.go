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
