package payments

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestAChannelThatLeftTheSettingsIsReconciled(t *testing.T) {
	f := newBusinessDay(t, nil)
	f.want(pay, card("1", 500, ""), 200, "paid")
	f.private("PUT /settings", `{"zone":"Asia/Shanghai"}`, 200, "")
	must(t, f.tick(15*time.Hour))
	f.openCases("long 1")
	f.private("GET /day-end/days/2026-11-20", "", 200, `"channels":{"cheap":{"at":"2026-11-20T17:00:00Z","matched":0,"resolved":0,"cases":1}}`)
}

func TestAChannelThatLeftTheChannelsFileHoldsUpOnlyItsOwnDays(t *testing.T) {
	f := newBusinessDay(t, map[string][]string{"cheap": {"1"}})
	f.want(pay, card("1", 500, ""), 200, "paid")
	must(t, f.tick(15*time.Hour))
	f.want(on("1", "refunds"), `{"refund_no":"r","amount":100}`, 200, "refunded")
	f.private("PUT /settings", `{"zone":"Asia/Shanghai"}`, 200, "")
	delete(f.Channels, "cheap")
	delete(f.Mappings, "cheap")
	f.want(on("1", "refunds"), `{"refund_no":"r","amount":100}`, 200, "refunded")
	f.want(on("1", "refunds"), `{"refund_no":"new","amount":100}`, 503, "channel cheap is missing from this process's channels file")
	if err := f.tick(24 * time.Hour); !strings.Contains(fmt.Sprint(err), "channel cheap: the channel is missing") {
		t.Fatalf("the day of the refund: %v", err)
	}
	f.private("GET /merchants/shop/settlements/2026-11-21", "", 404, "")
	f.private(f.openCases("uncompared")["uncompared"], `{"action":"close","reason":"compared manually"}`, 200, "")
	must(t, f.tick(0))
	must(t, f.tick(24*time.Hour))
	f.private("GET /day-end/days/2026-11-22", "", 200, `"channels":{},"settled":true`)
}
