package payments

import (
	"strings"
	"testing"
)

func TestACursorRequiresItsFilters(t *testing.T) {
	f := newJoined(t)
	for _, orderNo := range []string{"1", "2", "3"} {
		f.private(pay, fromBalance(orderNo, 100, ""), 200, "paid")
	}
	for path, filter := range map[string]string{"/payments": "merchant=shop", "/v1/payments": "merchant=shop", "/buyers/ann/history": "from=2020-01-01"} {
		list := "GET " + path + "?limit=1&"
		next := decoded[struct{ Next string }](t, f.private(list+filter, "", 200, "")).Next
		f.private(list+"after="+next, "", 400, "other filters")
		released, _, _ := strings.Cut(next, ".")
		f.private(list+filter+"&after="+released, "", 200, f.private(list+filter+"&after="+next, "", 200, `"amount"`))
	}
}
