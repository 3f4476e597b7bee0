package control

import (
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/internal/health"
	"github.com/lockstep-tx/lockstep/region/place"
	"github.com/lockstep-tx/lockstep/region/survival"
)

func TestAFailingWebhookIsNotBlamedForWaitingRows(t *testing.T) {
	var list issueList
	list.addWaitingRows(&Region{Region: "east", Waiting: []place.AccountProblem{{Participant: "wallets", Account: "ann"}}})
	webhook := Issue{Part: Part{Kind: partCalls, Region: "east", From: "east", Name: "hooks.example"}}
	if rows := list[rankReplicas]; len(rows) != 1 || explains(&webhook, &rows[0]) {
		t.Errorf("the webhook explains %+v", rows)
	}
}

func TestADeadParticipantExplainsFailingRequestsOnlyIfItIsUsed(t *testing.T) {
	r := Region{Region: "east", survival: &Survival{}}
	r.survival.view.Regions = []survival.Health{{Reports: []survival.Report{{Usage: map[string]int{"wallets": 10}}}}}
	for name, isUsed := range map[string]bool{"wallets": true, "bonus": false} {
		var list issueList
		list.addServer(rankStopped, &r, health.Component{Kind: health.Participant, Region: "east", Name: name}, Action{})
		dead := &list[rankStopped][0]
		requests, adoption := Issue{Part: Part{Kind: partClients, Region: "east"}}, Issue{Part: Part{Kind: partAccounts, Region: "east", Name: name}}
		if explains(dead, &requests) != isUsed || !explains(dead, &adoption) {
			t.Errorf("%s explains the requests: %t, and its own accounts: %t", name, explains(dead, &requests), explains(dead, &adoption))
		}
	}
}
