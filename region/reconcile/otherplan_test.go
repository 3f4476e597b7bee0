package reconcile

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
)

func TestOnlyAReplicaIsRepairedToThePlanOfAProvenRecord(t *testing.T) {
	const payload = `{"lockstep_plan":{}}`
	judge := func(home bool) *Finding {
		c := &branchCase{asked: &asked{tx: &Finished{Gid: "g", Commit: true}, b: &FinishedBranch{ID: "1", Payload: []byte(payload)}}, in: &protocol.Inspected{}, want: &messages.Effects{}, home: home}
		const books = `{"state":"posted","legs":[{"credit":"ann","amount":10}],"entries":[{"account":"ann","amount":10},{"amount":10,"debit":true}]}`
		for text, into := range map[string]any{books: &c.in.Books, `{"known":true,"legs":[{"account":"ann","amount":12}]}`: c.want} {
			if err := json.Unmarshal([]byte(text), into); err != nil {
				t.Fatal(err)
			}
		}
		f := &Finding{}
		if !c.posted(f) || f.Class != LegAltered {
			t.Fatalf("the finding is %+v", f)
		}
		return f
	}
	if f := judge(true); f.Repair != "" || !strings.Contains(f.Text, "offset the difference") {
		t.Errorf("in the home: %+v", f)
	}
	f := judge(false)
	var order findings.Mend
	if err := json.Unmarshal(f.Evidence, &order); err != nil || f.Repair == "" || order.Do != findings.ReplacePlan || string(order.Payload) != payload {
		t.Errorf("in a replica: %+v, %v", f, err)
	}
	if findings.MarkUnproven(f); f.Repair != "" {
		t.Errorf("an unproven record is the source of %q", f.Repair)
	}
}
