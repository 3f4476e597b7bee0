package txn

import (
	"errors"
	"fmt"
	"math"
	"strings"
	"testing"
)

func reportOf(participant string, amount int64, more string) Report {
	return Report{Participant: participant, Changes: fmt.Sprintf(`[{"name":"points","amount":%d%s}]`, amount, more)}
}

func TestOnlyABalancedTransactionPasses(t *testing.T) {
	const exempt, euro = `,"exempt":true`, `,"currency":"EUR"`
	debit, credit := reportOf("p", -30, ""), reportOf("p", 30, "")
	for name, c := range map[string]struct {
		reports []Report
		want    string
	}{
		"a transfer":                     {[]Report{debit, credit}, ""},
		"between two services":           {[]Report{debit, reportOf("q", 30, "")}, ""},
		"beside another service":         {[]Report{debit, credit, {Participant: "q"}}, ""},
		"an issue":                       {[]Report{reportOf("p", 5, exempt)}, ""},
		"an issue beside a transfer":     {[]Report{debit, credit, reportOf("p", 5, exempt)}, ""},
		"an exempt branch in a transfer": {[]Report{reportOf("p", -30, exempt), credit}, ""},
		"a declaration being deployed":   {[]Report{{Participant: "p"}, credit}, ""},
		"a credit alone":                 {[]Report{credit}, `branch "0" +30`},
		"a debit alone":                  {[]Report{debit, {Participant: "q"}}, `branch "0" -30`},
		"a free debit":                   {[]Report{reportOf("p", 0, ""), credit}, `branch "0" +0, branch "1" +30`},
		"an exempt debit that is short":  {[]Report{reportOf("p", -25, exempt), credit}, "do not add up"},
		"two currencies":                 {[]Report{debit, reportOf("p", 30, euro)}, "do not add up"},
		"a sum that would wrap":          {[]Report{reportOf("p", math.MaxInt64, ""), reportOf("p", math.MaxInt64, ""), reportOf("p", 2, "")}, "do not add up"},
		"an unreadable report":           {[]Report{{Participant: "p", Changes: "["}}, "invalid form"},
	} {
		var branches []Branch
		for i, report := range c.reports {
			branches = append(branches, Branch{ID: BranchID(fmt.Sprint(i)), Report: report})
		}
		if got := Imbalance(branches); !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

func TestAnUnbalancedExecuteAbortsUnlessAFailedRegionMayHaveCommitted(t *testing.T) {
	for _, c := range []struct {
		credit     int64
		recovering bool
		want       Phase
	}{{30, false, PhaseCommitting}, {35, false, PhaseAborting}, {35, true, PhaseRunning}} {
		tried := func(id BranchID, amount int64) Event {
			return Reply{At: t0, Epoch: 1, Branch: id, Op: OpTry, Attempt: 1, Outcome: Done, Recovering: c.recovering, Report: reportOf("p", amount, "")}
		}
		s := mustStep(gidState("g"), twoBranchPayment(Options{}), tried("pay", -30), tried("receive", c.credit))
		if s.Phase != c.want || s.AbortWithheld() != c.recovering || (s.Branches[0].Report == Report{}) != s.Phase.Decided() {
			t.Errorf("%+v: %+v", c, s)
		}
	}
}

func TestACommitIsRefusedIfABranchWasRegisteredAfterItsCheck(t *testing.T) {
	s := mustStep(gidState("g"), Prepare{At: t0, Epoch: 1, Spec: Spec{Mode: ModeTCC}})
	commit := Submit{At: t0, Epoch: 1, Spec: Spec{Mode: ModeTCC, Checked: s.BranchDigest()}}
	s = mustStep(s, Register{At: t0, Epoch: 1, Branch: Branch{ID: "late", Confirm: "c", Cancel: "x"}})
	_, _, err := Step(s, commit)
	if refusal, ok := errors.AsType[*Error](err); !ok || refusal.Code != CodeUnchecked {
		t.Fatalf("got %v", err)
	}
	commit.Spec.Checked = s.BranchDigest()
	if s = mustStep(s, commit); s.Phase != PhaseCommitting {
		t.Errorf("it is %s", s.Phase)
	}
}

func TestABranchWhoseTryWasNeverSentNeedsNoCancel(t *testing.T) {
	late := t0 + DefaultTimeout.Milliseconds()
	for _, c := range []struct{ isTryUnsent, isCancelUnsent, ends bool }{{true, true, true}, {false, true, false}, {true, false, false}} {
		s := mustStep(gidState("g"), twoBranchPayment(Options{}),
			Reply{At: t0, Epoch: 1, Branch: "pay", Op: OpTry, Attempt: 1, Outcome: Done},
			Reply{At: t0, Epoch: 1, Branch: "receive", Op: OpTry, Attempt: 1, Outcome: Unknown, Unsent: c.isTryUnsent},
			Tick{At: late, Epoch: 1},
			Reply{At: late, Epoch: 1, Branch: "pay", Op: OpCancel, Attempt: 1, Outcome: Done},
			Reply{At: late, Epoch: 1, Branch: "receive", Op: OpCancel, Attempt: 1, Outcome: Unknown, Unsent: c.isCancelUnsent})
		if (s.Phase == PhaseAborted) != c.ends {
			t.Errorf("%+v: it is %s", c, s.Phase)
		}
	}
}
