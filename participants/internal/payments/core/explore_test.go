// The exploration is sequential, so the race detector would only multiply its time and memory.

//go:build !race

package core

import (
	"hash/maphash"
	"runtime/debug"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/participants/inventory"
	"github.com/lockstep-tx/lockstep/participants/payment"
)

func paying600(buyer, orderNo, key string) Intent {
	return Pay{Key: key, Request: payment.Request{Merchant: "shop", OrderNo: orderNo, Buyer: buyer, Amount: 600, Currency: "CNY", Items: []inventory.Item{{SKU: "book", N: 1}}}}
}

func refunding(number string, amount int64, key string) Intent {
	return Refund{Account: OrderID("shop", "1"), RefundRequest: payment.RefundRequest{RefundNo: number, Amount: amount}, Key: key}
}

func scenarios() []scenario {
	pay, payAgain, payOther := paying600("ann", "1", "k1"), paying600("ann", "1", "k2"), paying600("ann", "2", "k3")
	refund, deposit := refunding("a", 400, ""), Deposit(KindBuyer, "ann", "d", 500)
	reverse := Reverse{payment.ReversalRequest{Merchant: "shop", OrderNo: "1", ReversalNo: reversalNumber}}
	reserving := func(sku string) Intent {
		return Reserve{OrderRequest: payment.OrderRequest{Merchant: "shop", OrderNo: "1", Items: []inventory.Item{{SKU: sku, N: 2}}}}
	}
	payReserved := Pay{Request: payment.Request{Merchant: "shop", OrderNo: "1", Buyer: "ann", Amount: 600, Currency: "CNY", Order: payment.OrderID("shop", "1")}}
	tooLargeForTheArbiter := reserving(strings.Repeat("x", 16<<10))
	payAll := Pay{Request: payment.Request{Merchant: "shop", OrderNo: "1", Buyer: "ann", Amount: 1000, Currency: "CNY", Items: []inventory.Item{{SKU: "book", N: 1}}}}
	withdrawing := func(amount int64) Intent {
		return Withdrawal{Account: AccountID(KindBuyer, "", "ann"), Number: "w", Amount: amount}
	}
	transfer := Withdrawal{Account: AccountID(KindBuyer, "", "ann"), To: "bob", Currency: "CNY", Number: "t", Amount: 600}
	spendRest := Pay{Request: payment.Request{Merchant: "shop", OrderNo: "2", Buyer: "ann", Amount: 1400, Currency: "CNY"}}
	setStatus := func(status string) Intent { return SetStatus{Buyer: "ann", Status: status} }
	both := func(first, second Intent) [2][]Intent { return [2][]Intent{{first}, {second}} }
	return []scenario{
		{name: "a deposit and its repeat", clients: both(deposit, deposit)},
		{name: "a deposit by two authors", clients: both(Authored(deposit, "one", ""), Authored(deposit, "another", ""))},
		{name: "a transfer and its repeat", isLarge: true, clients: both(transfer, transfer)},
		{name: "a withdrawal and its repeat", clients: both(withdrawing(600), withdrawing(600))},
		{name: "two withdrawals with one number", isLarge: true, clients: both(withdrawing(600), withdrawing(300))},
		{name: "a withdrawal and a payment that exceed the balance", isLarge: true, clients: both(withdrawing(600), pay)},
		{name: "a refused withdrawal is repeated after a deposit", clients: [2][]Intent{{withdrawing(1200), deposit, withdrawing(1200)}}},
		{name: "a payment and its repeat", clients: both(pay, pay)},
		{name: "a payment with two keys", isLarge: true, clients: both(pay, payAgain)},
		{name: "two buyers of one order", isLarge: true, clients: both(pay, paying600("bob", "1", "k2"))},
		{name: "two orders that exceed the balance", isLarge: true, clients: both(pay, payOther)},
		{name: "a new key after a refusal", before: []Intent{payOther, pay, deposit}, clients: [2][]Intent{{payAgain}}},
		{name: "a payment and its refund", clients: [2][]Intent{{pay, refund}}},
		{name: "a refund and its repeat", isLarge: true, before: []Intent{pay}, clients: both(refund, refund)},
		{name: "two refunds that exceed the payment", isLarge: true, before: []Intent{pay}, clients: both(refund, refunding("b", 400, "k2"))},
		{name: "a refund is repeated before another", before: []Intent{pay, refund}, clients: [2][]Intent{{refund, refunding("b", 400, "")}}},
		{name: "a refunded payment is repeated", before: []Intent{pay, refund}, clients: [2][]Intent{{pay, reverse}}},
		{name: "a refund is spent before its payment is repeated", isLarge: true, before: []Intent{pay, refund}, clients: [2][]Intent{{spendRest}}},
		{name: "a payment and its reversal", isLarge: true, clients: both(pay, reverse)},
		{name: "a refund and a reversal", before: []Intent{pay}, clients: [2][]Intent{{refund, reverse}}},
		{name: "a reversal before and after its buyer is reopened", before: []Intent{payAll, setStatus(StatusClosed)}, clients: [2][]Intent{{reverse, setStatus(StatusOpen), reverse}}},
		{name: "a reservation is paid and cancelled", isLarge: true, before: []Intent{reserving("book")}, clients: both(payReserved, Cancel{OrderID("shop", "1")})},
		{name: "an expired reservation is paid", before: []Intent{reserving("book")}, clients: [2][]Intent{{payReserved}}, nowMS: time.Hour.Milliseconds()},
		{name: "a large reservation and its repeat", clients: [2][]Intent{{tooLargeForTheArbiter, tooLargeForTheArbiter}}},
	}
}

// explore visits every scenario with the buyer, the merchant, and both in the region that fails. It returns the steps that it has seen.
// A fault is an error, a timeout, a slow confirm or a risk denial. A failover, a return, a failback and an operator's decisions are free.
func explore(t *testing.T, faults, format int) map[transition]bool {
	transitions := map[transition]bool{}
	for _, s := range scenarios() {
		if _, isWithdrawal := s.clients[0][0].(Withdrawal); isWithdrawal && format < ExtendedFormat {
			continue
		}
		t.Run(s.name, func(t *testing.T) {
			for _, inEast := range [][]string{{"ann"}, {"shop"}, {"ann", "shop"}} {
				e := &explorer{
					model: model{catalog: newCatalog(), inEast: inEast, format: format}, scenario: s,
					seed: maphash.MakeSeed(), visited: map[uint64]struct{}{}, starts: map[string]*position{}, transitions: transitions,
				}
				if e.run(faults); e.violation != "" {
					t.Fatalf("with %v in east: %s", inEast, e.violation)
				}
				t.Logf("with %v in east: %d states", inEast, len(e.visited))
			}
		})
	}
	return transitions
}

func TestEachRequestCountsOnceInEveryOrder(t *testing.T) {
	transitions := explore(t, 1, AuditedFormat)
	t.Run("the reference lists these steps", func(t *testing.T) { checkReference(t, transitions) })
}

func TestEachRequestCountsOnceWithMoreFaults(t *testing.T) {
	if testing.Short() {
		t.Skip("it takes minutes")
	}
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(3 << 29)) // With GOGC=300 it would take 3 GB.
	explore(t, 2, AuditedFormat)
}

func TestEachRequestCountsOnceWithoutStamps(t *testing.T) { explore(t, 1, StampFormat-1) }
