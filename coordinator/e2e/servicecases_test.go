//go:build servers

package e2e

import (
	"encoding/json"
	"errors"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// The order is one that the acquirer has forgotten: the simulator is restarted without it.
func TestTheConsoleReversesAPaymentThatTheStatementLacks(t *testing.T) {
	t.Parallel()
	bin, err := shopProgram()
	noError(t, err)
	dir, a := t.TempDir(), freeAddrs(t, 5)
	start := func() (*child, *shop) {
		channels := t.TempDir()
		simulator := startChild(t, filepath.Join(channels, "log"), bin, "simulate-channels", "--dir", channels, "--service", "http://"+a[1])
		eventually(t, time.Minute, "the simulator is ready", func() bool { return strings.Contains(simulator.text(), "ready") })
		return startPayments(t, a[0], "/readyz", "payments", "--data-dir", dir, "--channels", filepath.Join(channels, "channels.yaml"),
			"--public-listen", a[1], "--admin-addr", a[2], "--http-addr", a[3], "--grpc-addr", a[4])
	}
	process, service := start()
	merchant := newMerchantClient(t, "shop", nil, []string{"http://" + a[1]})
	settings := merchant.settings()
	delete(settings, "notify_url")
	body, err := json.Marshal(settings)
	noError(t, err)
	service.answers("PUT", "/settings", `{"zone":"Asia/Shanghai","channels":{"card":{"currencies":["CNY"]}}}`, "200")
	service.answers("PUT", "/merchants/shop", string(body), "200")
	p, err := merchant.post("/v1/payments", m{"order_no": "<b>7</b>", "method": "card", "card_token": "4111111111111111", "amount": 700, "currency": "CNY"})
	var paid struct {
		At time.Time `json:"paid_at"`
	}
	noError(t, errors.Join(err, json.Unmarshal([]byte(service.answers("GET", "/payments/"+p.ID, "", "paid_at")), &paid)))
	process.stop()
	process, service = start()
	service.answers("POST", "/day-end", `{"early":true,"day":"`+paid.At.In(shanghai).Format(time.DateOnly)+`"}`, `"cases":1`)

	b := newBrowser(t, "http://"+a[2])
	b.click("Reconciliation")
	b.see("<b>7</b>", "CNY 7.00")
	b.click("Only in our records")
	b.click("Reverse…")
	b.set("reason", "the acquirer has no such sale")
	b.click("Reverse")
	b.see("Reversed: the acquirer has no such sale")
	service.answers("GET", "/merchants/shop/balances", "", `"merchant":{"CNY":-693}`)
	runCLI(t, 0, "the acquirer has no such sale", "region", "history", "--context", filepath.Join(dir, "regions.yaml"))
	process.stop()
}
