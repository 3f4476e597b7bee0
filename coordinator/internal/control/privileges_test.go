package control

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/region/reconcile"
	"github.com/lockstep-tx/lockstep/region/rowdiff"
)

func TestARenamedAdminCannotUseTheirOwnApproval(t *testing.T) {
	for subject, allowed := range map[string]bool{"issuer 1": false, "issuer 2": true} {
		plan := &FailoverPlan{Policy: Policy{RequireApproval: true}, Approvals: []Approval{{Who: "ann@old", Subject: "issuer 1"}}}
		if err := new(Service).Failovers().checkPolicy(Actor{Name: "ann@new", Subject: subject, Authenticated: true}, plan, ""); (err == nil) != allowed {
			t.Errorf("%s: %v", subject, err)
		}
	}
}

func TestMaskedFindingsHaveNoBalances(t *testing.T) {
	list := []reconcile.Finding{{Participant: "p", Text: "ann has 4711", Facts: "4711", Repair: "set 4711", Comparison: &reconcile.Comparison{Actual: []byte("4711")}}}
	list[0].Differences = []rowdiff.Difference{rowdiff.Of("balance", 4711, 0)}
	MaskFindings(list)
	if shown, err := json.Marshal(list); err != nil || strings.Contains(string(shown), "4711") || !strings.Contains(string(shown), "ann has") {
		t.Errorf("%s, %v", shown, err)
	}
}
