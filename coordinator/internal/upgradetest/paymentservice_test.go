//go:build servers

package upgradetest

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/internal/testproxy"
)

// paymentService is lockstep-participants serve --replicated, with a buyer, a merchant and an article in each region.
// Buyers pay the other region's merchant.
type paymentService struct {
	history
	d        deployment
	services [2]*service
	// westProxy is west's registered endpoint. It passes only reads while stalled is set.
	westProxy *httptest.Server
	stalled   atomic.Bool

	balances map[string]int // by their names in GET /balances
	points   int
	// books is set if a gateway books the payments, as in the joined service.
	books *gateway
	// The old release leaves these open, for each merchant.
	refundable, reservedToPay, reservedToCancel [2]string
}

func newPaymentService(t *testing.T, d deployment, database databaseFlags) *paymentService {
	s := &paymentService{d: d, balances: map[string]int{}}
	for i, r := range d.regions() {
		addr := freeAddr(t)
		s.urls[i] = "http://" + addr
		s.services[i] = &service{ready: s.urls[i] + "/healthz", argv: append([]string{
			"lockstep-participants", "serve", "--replicated", "--listen", addr, "--coordinator", r.grpc,
		}, database(t, i)...)}
	}
	west, err := url.Parse(s.urls[inWest])
	must(t, err)
	proxy := httputil.NewSingleHostReverseProxy(west)
	proxy.ErrorHandler = func(w http.ResponseWriter, _ *http.Request, err error) {
		http.Error(w, err.Error(), http.StatusBadGateway)
	}
	s.westProxy = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if s.stalled.Load() && r.Method != http.MethodGet && r.URL.Path != "/lockstep/read" {
			http.Error(w, "stalled by the test", http.StatusServiceUnavailable)
			return
		}
		testproxy.Buffered(proxy).ServeHTTP(w, r)
	}))
	t.Cleanup(s.westProxy.Close)
	return s
}

// order is a payment of one article.
type order struct {
	number, key, buyer, merchant, article string
	amount                                int
	reservation                           string // the id of the order that has reserved the article, if any
}

func newOrder(merchantRegion int, number string, amount int) order {
	return order{number: number, amount: amount, buyer: owners[1-merchantRegion], merchant: owners[merchantRegion], article: owners[merchantRegion]}
}

func (o order) withKey(key string) order {
	o.key = key
	return o
}

func (o order) items() []object { return []object{{"sku": o.article, "n": 1}} }

func (o order) call(status int, want object) apiCall {
	body := object{"merchant": o.merchant, "order_no": o.number, "buyer": o.buyer, "amount": o.amount}
	if o.reservation != "" {
		body["order"] = o.reservation
	} else {
		body["items"] = o.items()
	}
	return apiCall{path: "/v1/payments", body: body, idempotencyKey: o.key, status: status, want: want}
}

func (o order) paid() apiCall { return o.call(http.StatusOK, object{"state": "paid"}) }

// pay returns the payment's path.
func (s *paymentService) pay(t *testing.T, region int, o order) string {
	t.Helper()
	id := o.paid().send(t, s.urls[region])["id"]
	s.expectPaid(o)
	return fmt.Sprint("/v1/payments/", id)
}

func (s *paymentService) expectPaid(o order) {
	s.balances["buyer "+o.buyer] -= o.amount
	s.balances["merchant "+o.merchant] += o.amount
	s.points += o.amount / 100
	if s.books != nil {
		s.books.expectPaid(slices.Index(owners[:], o.merchant), o.amount)
	}
	if o.reservation != "" {
		s.balances["held by article "+o.article]--
	} else {
		s.balances["article "+o.article]--
	}
}

func refundCall(payment, number string, amount, status int) apiCall {
	return apiCall{path: payment + "/refunds", body: object{"refund_no": number, "amount": amount}, status: status}
}

func (s *paymentService) refund(t *testing.T, merchantRegion int, payment, number string, amount int) {
	t.Helper()
	s.record(t, merchantRegion, refundCall(payment, number, amount, http.StatusOK))
	s.balances["buyer "+owners[1-merchantRegion]] += amount
	s.balances["merchant "+owners[merchantRegion]] -= amount
	if s.books != nil {
		s.books.unsettled[merchantRegion] -= amount
	}
}

func (s *paymentService) reserve(t *testing.T, region int, number string) string {
	t.Helper()
	o := newOrder(region, number, 0)
	body := object{"merchant": o.merchant, "order_no": number, "items": o.items(), "ttl_seconds": 3600}
	id := apiCall{path: "/v1/orders", body: body, status: http.StatusOK, want: object{"state": "reserved"}}.send(t, s.urls[region])["id"]
	s.balances["article "+o.article]--
	s.balances["held by article "+o.article]++
	return fmt.Sprint(id)
}

func depositCall(buyer string, amount, status int) apiCall {
	return apiCall{path: "/accounts/deposits", body: object{"kind": "buyer", "id": buyer, "deposit_no": "1", "amount": amount}, status: status}
}

func problem(name string) object { return object{"type": "/problems/" + name} }

func (s *paymentService) register(t *testing.T, old release) {
	s.d.register(t, old, "payments", "account", [2]string{inEast: s.urls[inEast], inWest: s.westProxy.URL})
}

func (s *paymentService) setUp(t *testing.T, old release) {
	s.register(t, old)
	for i, owner := range owners {
		for kind, balance := range map[string]int{"buyer": deposit, "merchant": 0, "article": stock} {
			s.record(t, i, apiCall{path: "/accounts", body: object{"kind": kind, "id": owner, "balance": balance}, status: http.StatusNoContent})
			s.balances[kind+" "+owner], s.balances["held by "+kind+" "+owner] = balance, 0
		}
	}
	// The deposits come after the refusals and cover them, so a forgotten refusal would turn into a payment.
	for i, owner := range owners {
		refused := newOrder(1-i, "refused", 2*deposit).withKey("refused")
		s.record(t, i, refused.call(http.StatusUnprocessableEntity, problem("insufficient_funds")))
		s.record(t, i, depositCall(owner, 2*deposit, http.StatusNoContent))
		s.record(t, i, depositCall(owner, 1, http.StatusConflict))
		s.balances["buyer "+owner] += 2 * deposit
	}
	for i := range owners {
		keyed, keyless := newOrder(i, "keyed", 100).withKey("k"), newOrder(i, "keyless", 200)
		payment := s.pay(t, i, keyed)
		s.refund(t, i, payment, "r", refund)
		s.pay(t, i, keyless)
		for _, c := range []apiCall{
			keyed.paid(),
			keyless.paid(),
			{method: http.MethodGet, path: payment, status: http.StatusOK, want: object{"refunded": refund}},
			{method: http.MethodGet, path: payment + "/refunds", status: http.StatusOK},
			refundCall(payment, "r", refund+1, http.StatusConflict),
			newOrder(i, "other", 100).withKey("k").call(http.StatusConflict, problem("key_reused")),
			newOrder(i, "keyless", 201).call(http.StatusConflict, problem("duplicate_order")),
		} {
			s.record(t, i, c)
		}
		s.refundable[i] = s.pay(t, i, newOrder(i, "partly-refunded", 400))
		s.refund(t, i, s.refundable[i], "first", 100)
		s.reservedToPay[i], s.reservedToCancel[i] = s.reserve(t, i, "to-pay"), s.reserve(t, i, "to-cancel")
	}
}

func (s *paymentService) work(t *testing.T, stage string) {
	for i := range owners {
		o := newOrder(i, "balance-"+stage, 800).withKey(stage)
		s.refund(t, i, s.pay(t, i, o), "r", refund)
		s.record(t, i, o.paid())
		// A key that the order has not seen must not charge it again either.
		newOrder(i, "keyless", 200).withKey("late-"+stage).paid().send(t, s.urls[i])
	}
}

func stalledOrder() order {
	return order{number: "stalled", key: "stalled", amount: 1600, buyer: owners[inEast], merchant: owners[inEast], article: owners[inWest]}
}

// stallPayment leaves a payment undecided, with a hold in east. Its article's try in west fails until resume is called.
func (s *paymentService) stallPayment(t *testing.T) (resume func()) {
	o := stalledOrder()
	s.stalled.Store(true)
	o.call(http.StatusAccepted, object{"state": "processing"}).send(t, s.urls[inEast])
	awaitFields(t, s.urls[inEast]+"/balances", object{"balances": object{"held by buyer " + o.buyer: o.amount}})
	return func() { s.stalled.Store(false) }
}

func (s *paymentService) finish(t *testing.T) {
	s.expectPaid(stalledOrder())
	s.checkBalances(t) // The service must complete the payment without a repeat.
	s.record(t, inWest, stalledOrder().paid())
	for i, owner := range owners {
		o := newOrder(i, "to-pay", 3200)
		o.reservation = s.reservedToPay[i]
		s.pay(t, i, o)
		s.record(t, i, apiCall{path: "/v1/orders/" + s.reservedToCancel[i] + "/cancel", status: http.StatusOK, want: object{"state": "released"}})
		s.balances["article "+owner]++
		s.balances["held by article "+owner]--
		// The old release's refund still counts against the payment of 400.
		s.record(t, i, refundCall(s.refundable[i], "excess", 301, http.StatusUnprocessableEntity))
		s.refund(t, i, s.refundable[i], "rest", 300)
	}
}

func (s *paymentService) check(t *testing.T) {
	s.replay(t)
	s.checkBalances(t)
}

func (s *paymentService) checkBalances(t *testing.T) {
	t.Helper()
	balances := object{}
	for name, amount := range s.balances {
		balances[name] = amount
	}
	for _, base := range s.urls {
		awaitFields(t, base+"/balances", object{"balances": balances})
		awaitFields(t, base+"/state", object{"settled": true, "faults": []any{}, "points": object{"points": s.points}})
	}
}
