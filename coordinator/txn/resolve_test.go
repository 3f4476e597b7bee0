package txn

import "testing"

func TestAnOperatorCannotCommitAnUnbalancedExecute(t *testing.T) {
	tried := func(id BranchID, amount string) Event {
		r := Reply{At: t0, Epoch: 1, Branch: id, Op: OpTry, Attempt: 1, Outcome: Done, Recovering: true}
		r.Report.Changes = `[{"name":"money","amount":` + amount + `}]`
		return r
	}
	commit := Resolve{At: t0, Epoch: 1, Commit: true, ByOperator: true, Reason: "ticket"}
	unbalanced := mustStep(gidState("g"), twoBranchPayment(Options{}), tried("pay", "-1"), tried("receive", "500"))
	if after, _, err := Step(unbalanced, commit); !unbalanced.InDoubt || err == nil {
		t.Errorf("in doubt: %v; the commit leaves it %s", unbalanced.InDoubt, after.Phase)
	}
	unanswered := mustStep(gidState("g"), twoBranchPayment(Options{}), tried("pay", "-1"), Abort{At: t0, Epoch: 1, Recovering: true})
	if _, _, err := Step(unanswered, commit); err != nil {
		t.Errorf("a branch without a report has stopped the commit: %v", err)
	}
}
