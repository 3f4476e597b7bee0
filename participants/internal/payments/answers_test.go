package payments

import (
	"fmt"
	"maps"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/channel/channels"
	"github.com/lockstep-tx/lockstep/participants/internal/channel/simulator"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/gateway"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
)

// simulated is a fixture with the real adapters, and one simulated account for each method. Its callbacks are lost.
type simulated struct {
	*fixture
	sim *simulator.Simulator
}

// newSimulated sets the gateway's and the simulator's clock to some time ago. The adapters use the real one.
func newSimulated(t *testing.T, ago time.Duration, rules ...string) simulated {
	f := newFixture(t)
	f.clockMS.Store(time.Now().Add(-ago).UnixMilli())
	sim, err := simulator.Start(simulator.Config{Dir: t.TempDir(), Now: f.store.Now,
		Accounts: map[string]channel.Kind{"card": channel.Card, "wechat": channel.WeChat, "alipay": channel.Alipay}})
	must(t, err)
	public, file := httptest.NewServer(f.PublicHandler()), filepath.Join(t.TempDir(), "channels.yaml")
	t.Cleanup(public.Close)
	t.Cleanup(func() { must(t, sim.Close()) })
	must(t, sim.WriteChannels(file, public.URL))
	set, err := channels.Load(file)
	must(t, err)
	t.Cleanup(func() { must(t, set.Close()) })
	clear(f.Channels)
	maps.Copy(f.Channels, set.Channels)
	for name := range f.Channels {
		sim.SetFaults(name, simulator.Faults{LoseCallbacks: 1})
	}
	for _, rule := range rules {
		must(t, sim.Answer(rule))
	}
	f.operator("PUT /settings", `{"zone":"UTC","channels":{"card":{"currencies":["CNY"]},"wechat":{"currencies":["CNY"]},"alipay":{"currencies":["CNY"]}}}`, 200, "")
	return simulated{f, sim}
}

func byMethod(method, orderNo string, amount int) string {
	if method == "card" {
		return card(orderNo, amount, "")
	}
	return fmt.Sprintf(`{"order_no":%q,"method":%q,"amount":%d,"currency":"CNY"}`, orderNo, method, amount)
}

// collect completes a payment of 1000, whose order number is its method.
func (f simulated) collect(method string) {
	f.t.Helper()
	f.send(pay, byMethod(method, method, 1000))
	if url := f.get(method).PayURL; url != "" {
		must(f.t, f.sim.Pay(f.t.Context(), url))
	}
	f.after(2 * time.Second)
	equal(f.t, "state of "+method, f.get(method).State, gateway.Paid)
}

// agrees checks that nothing is open, and that the books have what the simulator has collected.
func (f simulated) agrees() {
	f.t.Helper()
	r, err := f.audit(f.t.Context())
	must(f.t, err)
	var difference int64
	for _, e := range f.sim.Entries() {
		difference += map[channel.State]int64{channel.Paid: e.Amount, channel.Refunded: -e.Amount}[e.State]
	}
	for name := range f.Channels {
		difference += r.Balances["channel:"+name]["CNY"]
	}
	if difference != 0 || len(r.Faults)+len(r.Unresolved)+len(r.Review) > 0 {
		f.t.Fatalf("the simulator has %d more than the books: %s", difference, store.Encode(r))
	}
}

func (f *fixture) decide(number, action string, status int, text string) {
	f.t.Helper()
	f.operator("POST /payments/"+number+"/resolve", `{"action":"`+action+`","reason":"ticket 7"}`, status, text)
}

func TestRefusedOrdersDoNotStopAChannel(t *testing.T) {
	f := newSimulated(t, 0)
	for method, codes := range map[string]string{
		"card":   "46 78 N7 1A R1 10 92 92 92 92 92",
		"alipay": "ACQ.EXIST_FORBIDDEN_WORD isv.invalid-app-id" + strings.Repeat(" ACQ.TOTAL_FEE_EXCEED", 5),
		"wechat": "TRADE_ERROR SIGN_ERROR" + strings.Repeat(" PARAM_ERROR", 5),
	} {
		for i, code := range strings.Fields(codes) {
			must(t, f.sim.Answer(method+":start:7="+code))
			v := f.want(pay, byMethod(method, fmt.Sprint(method, i), 7), 422, `"code":"`+code)
			equal(t, "attempts after "+code, len(v.Attempts), 1)
		}
		f.collect(method)
	}
	f.agrees()
}

func TestOnePaymentCountsOnceAgainstTheBreaker(t *testing.T) {
	f := newSimulated(t, 0, "card:start:7=96", "card:close:7=25")
	equal(t, "attempts", len(f.want(pay, card("1", 7, ""), 422, `"code":"96"`).Attempts), 5)
	f.collect("card")
	f.agrees()
}

func TestDefiniteAnswersEndARefund(t *testing.T) {
	f := newSimulated(t, 0, "card:refund:1=85", "card:refund:2=46", "card:refund:3=03", "alipay:refund:1=ACQ.NOT_ALLOW_PARTIAL_REFUND")
	f.collect("card")
	f.want(on("card", "refunds"), `{"refund_no":"1","amount":1}`, 200, "refunded")
	f.want(on("card", "refunds"), `{"refund_no":"2","amount":2}`, 422, `"46"`)
	f.want(on("card", "refunds"), `{"refund_no":"3","amount":3}`, 422, `"03"`)

	f.collect("alipay")
	f.want(on("alipay", "refunds"), `{"refund_no":"1","amount":1}`, 202, "PARTIAL")
	f.after(9 * time.Second)
	equal(t, "state while an earlier request could still succeed", f.get("alipay").Refunds[0].State, gateway.Processing)
	f.after(2 * time.Second)
	f.want(on("alipay", "refunds"), `{"refund_no":"all","amount":1000}`, 200, "refunded")
	f.agrees()
}

func TestAWalletOrderThatCannotBeClosedCanStillBePaid(t *testing.T) {
	f := newSimulated(t, 0, "alipay:close:7=ACQ.CANCEL_NOT_ALLOWED", "wechat:close:7=ORDER_NOT_EXIST")
	for _, method := range []string{"alipay", "wechat"} {
		url := f.want(pay, byMethod(method, method, 7), 202, "").PayURL
		f.want(on(method, "close"), "", 202, "closing")
		must(t, f.sim.Pay(t.Context(), url))
		f.after(2 * time.Second)
		equal(t, method, f.get(method).State, gateway.Paid)
	}
	f.agrees()
}

func TestAWalletOrderEndsWithItsQRCode(t *testing.T) {
	f := newSimulated(t, 3*time.Hour, "alipay:close:7=ACQ.CANCEL_NOT_ALLOWED")
	request := `{"order_no":"1","method":"alipay","amount":7,"currency":"CNY","expires_in":86400}`
	f.want(pay, request, 202, "pay_url")
	f.after(2 * time.Hour)
	f.want(pay, request, 422, "expired")
	f.agrees()
}

func TestAnOperatorResolvesADuplicateAnswer(t *testing.T) {
	f := newSimulated(t, 0, "card:capture:700=94", "card:refund:5=94")
	v := f.want(pay, card("1", 700, ""), 202, `"review":"94"`)
	must(t, f.sim.Answer("card:capture:700=00"))
	f.after(time.Hour)
	f.want(pay, card("1", 700, ""), 202, `"review":"94"`) // A repeated capture would have succeeded.
	f.operator("GET /state", "", 200, `"review":["`+v.ID+`p1"]`)
	f.decide(v.ID, "succeeded", 400, "order_id")
	f.decide(v.ID+"p2", "succeeded", 409, "not waiting")
	for range 2 {
		f.decide(v.ID+"p1", "succeeded", 200, "ticket 7")
	}
	f.decide(v.ID+"p1", "failed", 409, "not waiting")

	f.want(on("1", "refunds"), `{"refund_no":"a","amount":5}`, 202, `"review":"94"`)
	f.want(on("1", "refunds"), `{"refund_no":"b","amount":5}`, 202, `"review":"94"`)
	must(t, f.sim.Answer("card:refund:5=00"))
	f.decide(v.ID+"r1", "retry", 200, "")
	f.after(time.Minute)
	f.decide(v.ID+"r2", "succeeded", 200, `"refunded":10`)
	f.agrees()
}

func TestAnOperatorMustStopTheCallsBeforeFailingAPayment(t *testing.T) {
	f := newFixture(t)
	f.losing(map[string]loss{"cheap capture": requestLost})
	number := f.want(pay, card("1", 1000, ""), 202, "capturing").Attempts[0].OrderID
	f.decide(number, "failed", 409, "still calling")
	f.decide(number, "hold", 200, "held_by_operator")
	f.losing(nil)
	f.after(time.Minute)
	f.decide(number, "failed", 409, "may be running")
	f.after(time.Minute)
	f.decide(number, "failed", 200, `"state":"failed"`)
	f.after(time.Minute)
	equal(t, "captures", f.count("cheap capture")+f.count("dear capture"), 1)
	f.balanced()
}

func TestARefusedRepeatDoesNotFailARefundThatWasPaid(t *testing.T) {
	f := newSimulated(t, 0, "card:refund:5=68", "wechat:refund:5=NOT_ENOUGH")
	for method, refusal := range map[string]string{"card": "58", "wechat": "USER_ACCOUNT_ABNORMAL"} {
		f.collect(method)
		f.want(on(method, "refunds"), `{"refund_no":"a","amount":5}`, 202, "")
		must(t, f.sim.Answer(method+":refund:5="+refusal))
		f.after(time.Minute)
		f.want(on(method, "refunds"), `{"refund_no":"a","amount":5}`, 202, `"`+refusal)
	}
	f.after(time.Minute)
	equal(t, "the wallet's refund after its query", f.get("wechat").Refunds[0].State, gateway.Failed)
	f.decide(f.get("card").Refunds[0].ID, "succeeded", 200, "")
	f.agrees()
}
