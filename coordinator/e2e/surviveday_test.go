//go:build servers

package e2e

import (
	"bytes"
	"encoding/json"
	"net/http"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/participants/payment"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/survival"
)

func TestTheSurvivorEndsTheDayAndTheDeposedServiceGivesNoAnswer(t *testing.T) {
	t.Parallel()
	today := func() string { return time.Now().In(shanghai).Format(time.DateOnly) }
	database := onSQLite(t)
	d, firstDay := newChannelDay(t, map[string][]string{"east": database("east"), "west": database("west")}), today()
	s := survivorOf(t, d.deployment)
	s.restartWith(surviveFlags...)
	s.awaitProtected()

	eastern := d.merchants[0]
	purchaseAll := func(n int) {
		for _, c := range d.merchants {
			for _, method := range channelMethods {
				noError(t, d.purchase(c, method, n))
			}
		}
	}
	pay := func(region, order string) string {
		d.operate(region, "POST", "/v1/payments", purchase(order, eastern.id, eastern.id, 300, 1))
		d.net[eastern.id] += 297
		return "/v1/payments/" + payment.PaymentID(eastern.id, order)
	}
	status := func(to string) m { return m{"kind": "buyer", "id": eastern.id, "status": to} }
	purchaseAll(3)
	refunded := pay("east", "before")
	var reservation struct{ ID string }
	held := m{"merchant": eastern.id, "order_no": "held", "items": []m{{"sku": eastern.id, "n": 1}}}
	noError(t, json.Unmarshal(d.operate("east", "POST", "/v1/orders", held), &reservation))
	cancelled := "/v1/orders/" + reservation.ID
	d.operate("east", "POST", "/accounts/status", status("frozen"))

	d.gateways["east"].signal(syscall.SIGSTOP)
	s.signal("east", syscall.SIGSTOP, s.members[0])
	s.await("west has all slots", func(_ survival.Roster, owners *slot.Map) bool { return activeSlots(owners)["west"] == slot.Count })
	for _, c := range d.merchants {
		c.regions = c.regions[1:]
	}
	d.operate("west", "POST", "/accounts/status", status("open"))
	unknown := pay("west", "after")
	d.operate("west", "POST", refunded+"/refunds", m{"refund_no": "r", "amount": 50})
	d.net[eastern.id] -= 50
	d.operate("west", "POST", cancelled+"/cancel", m{})
	purchaseAll(6)
	if today() == firstDay { // After midnight, the payments belong to two cycles.
		d.dayEnded(firstDay, true)
		d.settled("west", m{"cycle": firstDay, "early": true})
	}

	s.signal("west", syscall.SIGSTOP, s.members[1:]...)
	s.signal("east", syscall.SIGCONT)
	d.gateways["east"].signal(syscall.SIGCONT)
	var requests sync.WaitGroup
	for path, body := range map[string]m{"/accounts/status": status("frozen"), unknown: nil, refunded: nil, refunded + "/refunds": nil, cancelled: nil,
		"/buyers/" + eastern.id: nil, "/readyz": nil, "/v1/orders": held, "/v1/payments": purchase("before", eastern.id, eastern.id, 300, 1)} {
		requests.Go(func() { d.requireUnavailable("east", path, body) })
	}
	requests.Wait()
}

// requireUnavailable sends a GET if the body is nil.
func (d *channelDay) requireUnavailable(region, path string, body m) {
	method := http.MethodPost
	if body == nil {
		method = http.MethodGet
	}
	encoded, err := json.Marshal(body)
	if err != nil {
		d.t.Error(err)
		return
	}
	request, err := http.NewRequest(method, d.operator[region]+path, bytes.NewReader(encoded))
	if err != nil {
		d.t.Error(err)
		return
	}
	if status, text, err := exchange(request); status != http.StatusServiceUnavailable {
		d.t.Errorf("%s %s in %s: %d %s (%v)", method, path, region, status, text, err)
	}
}
