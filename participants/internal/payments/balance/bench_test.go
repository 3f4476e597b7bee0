package balance

import (
	"fmt"
	"strconv"
	"testing"

	"github.com/lockstep-tx/lockstep/region/slot"
)

// payer returns a function that pays a new order.
func (f *fixture) payer() func() {
	f.document = nil
	f.want("POST /accounts/deposits", `{"kind":"article","id":"book","deposit_no":"d","amount":1000000000}`, 204, "")
	f.want("POST /accounts/deposits", `{"kind":"buyer","id":"ann","deposit_no":"d","amount":1000000000}`, 204, "")
	n := 0
	return func() {
		n++
		f.want(pay, order(strconv.Itoa(n), "ann", 1), 200, "", key1+strconv.Itoa(n))
	}
}

func BenchmarkPay(b *testing.B) {
	next := newFixture(b).payer()
	for b.Loop() {
		next()
	}
}

// BenchmarkHandoverOf1000Orders releases a merchant's slot and adopts it again.
func BenchmarkHandoverOf1000Orders(b *testing.B) {
	f, n := newFixture(b), slot.Of("shop")
	f.epoch = 101
	next := f.payer()
	for range 1000 {
		next()
	}
	for epoch := 200; b.Loop(); epoch += 100 {
		f.want("POST /lockstep/release", fmt.Sprintf(`[{"slot":%d,"epoch":%d}]`, n, epoch), 200, "")
		snapshot := f.want(fmt.Sprintf("GET /lockstep/released?slot=%d&epoch=%d", n, epoch), "", 200, "")
		f.want(fmt.Sprintf("POST /lockstep/adopt?slot=%d&epoch=%d", n, epoch+1), snapshot, 200, "")
		b.ReportMetric(float64(len(snapshot)), "snapshot-bytes")
	}
}
