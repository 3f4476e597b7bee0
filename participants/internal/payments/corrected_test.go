package payments

import (
	"strings"
	"testing"
	"time"
)

func TestARepeatDoesNotReportAResultThatDayEndHasCorrected(t *testing.T) {
	f := newBusinessDay(t, map[string][]string{"cheap": {"declined", "refunded"}})
	declined := strings.Replace(card("declined", 500, ""), goodCard, declinedCard, 1)
	const refund = `{"refund_no":"r","amount":100}`
	f.want(pay, declined, 422, "failed")
	f.want(pay, card("unlisted", 500, ""), 200, "paid")
	f.want(pay, card("refunded", 500, ""), 200, "paid")
	f.want(on("refunded", "refunds"), refund, 200, "refunded")
	must(t, f.tick(15*time.Hour))
	for name, route := range f.openCases("long refunded", "long unlisted", "state declined") {
		action := map[bool]string{true: "book", false: "reverse"}[name == "state declined"]
		f.private(route, `{"action":"`+action+`","reason":"r"}`, 200, "")
	}
	f.want(pay, card("unlisted", 500, ""), 409, "/problems/reversed")
	f.want(on("unlisted", "close"), "", 409, "/problems/reversed")
	f.want(on("refunded", "refunds"), refund, 409, "/problems/reversed")
	f.want(pay, declined, 409, "/problems/booked")
	f.want(on("declined", "close"), "", 409, "/problems/booked")
	f.want(pay, card("refunded", 500, ""), 200, "paid")
	equal(t, "corrected", f.get("unlisted").Corrected, -500)
}
