package control

import (
	"testing"

	"github.com/lockstep-tx/lockstep/region/place"
)

func TestAFailingWebhookIsNotBlamedForWaitingRows(t *testing.T) {
	var list issueList
	list.addWaitingRows(&Region{Region: "east", Waiting: []place.AccountProblem{{Participant: "wallets", Account: "ann"}}})
	webhook := Issue{Part: Part{Kind: partCalls, Region: "east", From: "east", Name: "hooks.example"}}
	if rows := list[rankReplicas]; len(rows) != 1 || explains(&webhook, &rows[0]) {
		t.Errorf("the webhook explains %+v", rows)
	}
}
