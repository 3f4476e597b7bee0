package payments

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/gateway"
)

func TestAPaymentThatLacksACommittedChangeIsUnavailableNotMissing(t *testing.T) {
	f := newFixture(t)
	id := fmt.Sprintf("%028x", 1)
	f.check("an unknown payment", f.send("GET /v1/payments/"+id, ""), 404, "not_found")
	account := gateway.PaymentAccount(id)
	block, err := json.Marshal(map[string]any{"slot": barrier.SlotOf(account), "epoch": 101, "gid": "lost", "branch": "1", "path": "/change/apply",
		"payload": fmt.Appendf(nil, `{"account":%q}`, account)})
	must(t, err)
	f.operator("POST /lockstep/blocks", string(block), 200, "blocked")
	f.check("the payment", f.send("GET /v1/payments/"+id, ""), 503, "")
}
