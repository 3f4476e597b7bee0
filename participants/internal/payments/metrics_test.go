package payments

import (
	"os"
	"regexp"
	"strings"
	"testing"
	"time"
)

func (f *joinedFixture) wantMetrics(lines ...string) string {
	f.t.Helper()
	text := f.private("GET /metrics", "", 200, "")
	for _, line := range lines {
		if !strings.Contains(text, "\nlockstep_payment_"+line+"\n") {
			name, _, _ := strings.Cut(strings.Fields(line)[0], "{")
			f.t.Errorf("want %s, got %q", line, regexp.MustCompile(`(?m)^lockstep_payment_`+name+`.*`).FindAllString(text, -1))
		}
	}
	return text
}

func TestMetricsFollowPaymentsBookingMessagesAndDayEnd(t *testing.T) {
	f := newJoined(t)
	f.subscribe(`,"notify_retry_seconds":[1]`).refuse("1")
	f.private(pay, fromBalance("1", 100, ""), 200, "paid")
	f.private(refundBalance("1"), `{"refund_no":"r","amount":30}`, 200, "")
	f.private(pay, fromBalance("2", 99999, ""), 422, "")
	f.want(pay, card("3", 500, ""), 200, "paid")
	f.want(pay, wallet("4"), 202, "")
	f.want(pay, `{"method":"<script>"}`, 400, "")
	f.metrics.noteJob("booking", nil)
	before := f.wantMetrics(
		`requests_total{method="balance",operation="payment",outcome="succeeded"} 1`, `requests_total{method="balance",operation="payment",outcome="refused"} 1`,
		`requests_total{method="balance",operation="refund",outcome="succeeded"} 1`, `requests_total{method="card",operation="payment",outcome="succeeded"} 1`,
		`requests_total{method="wechat",operation="payment",outcome="pending"} 1`, `requests_total{method="channel",operation="payment",outcome="invalid"} 1`,
		`request_seconds_count{method="balance",operation="payment"} 2`, `unbooked_entries 3`,
		`unbooked_amount{currency="CNY",operation="payment"} 600`, `unbooked_amount{currency="CNY",operation="refund"} 30`,
		`channel_up{channel="cheap"} 1`, `overdue_cycles 0`, `open_cases 0`, `state_unknown{part="books"} 0`)

	f.booked(sums{"buyers": -70, "channel:cheap": -500, "fees": 6, "merchant": 564})
	f.wantMetrics(`unbooked_entries 0`, `unbooked_age_seconds 0`, `booked_total{method="card",type="payment.paid"} 1`,
		`booked_total{method="balance",type="refund.refunded"} 1`, `undelivered_messages{state="retrying"} 2`)
	f.after(time.Second)
	f.wantMetrics(`undelivered_messages{state="retrying"} 0`, `undelivered_messages{state="abandoned"} 2`)
	f.after(48 * time.Hour)
	after := f.wantMetrics(`overdue_cycles 2`)

	for _, file := range []string{"deploy/monitoring/alerts.yaml", "deploy/monitoring/dashboards/payments.json", "docs/reference/metrics.md"} {
		text, err := os.ReadFile("../../../" + file)
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range regexp.MustCompile(`lockstep_payment_\w+`).FindAllString(string(text), -1) {
			if !strings.Contains(before+after, name) {
				t.Errorf("%s uses %s, which the service does not have", file, name)
			}
		}
	}
}

func TestMetricsSayWhenTheStateIsUnknown(t *testing.T) {
	f := newJoined(t)
	if _, err := f.participant.Barrier().DB().Exec("ALTER TABLE gateway_outbox RENAME TO gone"); err != nil {
		t.Fatal(err)
	}
	if text := f.wantMetrics(`state_unknown{part="books"} 1`, `state_unknown{part="messages"} 0`); strings.Contains(text, "unbooked_entries") {
		t.Error("a backlog that could not be read is reported")
	}
	if _, err := f.participant.Barrier().DB().Exec("ALTER TABLE gone RENAME TO gateway_outbox"); err != nil {
		t.Fatal(err)
	}
}
