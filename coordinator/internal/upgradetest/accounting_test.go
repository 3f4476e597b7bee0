//go:build servers

package upgradetest

import (
	"context"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/base64"
	"fmt"
	"net/http"
	"path/filepath"
	"testing"
	"time"
)

// accounting writes and checks the data that format 6 adds to the joined service. It shares the other participants' accounts and totals.
type accounting struct {
	payments *paymentService
	gateway  *gateway

	day     string            // on which the old release starts to write
	reports map[string]object // the old release's last answers, by path
	// The old release makes these payments, for each merchant.
	disputed, inMiniProgram [2]object
}

// debtor is a buyer whose balance the old release makes negative.
const debtor, debt = "debtor", 50

// sealCardTokens gives both regions' services a keyset.
func sealCardTokens(t *testing.T, old release, joined [2]*service) {
	keyset := filepath.Join(t.TempDir(), "keyset.json")
	old.run(t, 0, "lockstep", "keyset", "create", keyset)
	for _, s := range joined {
		s.argv = append(s.argv, "--keyset", keyset)
	}
}

func getCall(path string, want object) apiCall {
	return apiCall{method: http.MethodGet, path: path, status: http.StatusOK, want: want}
}

func transferCall(from int, number string, amount, status int) apiCall {
	body := object{"from": owners[from], "to": owners[1-from], "transfer_no": number, "amount": amount}
	return apiCall{path: "/v1/transfers", body: body, status: status}
}

func miniProgramOrder() object {
	return object{"order_no": "mini-program", "method": "wechat", "amount": 500, "currency": "CNY", "openid": "payer-1"}
}

// adjust posts an adjustment, and records its repeat and its query.
func (a *accounting) adjust(t *testing.T, region int, number string, body object) {
	t.Helper()
	body["adjustment_no"], body["reason"] = number, "upgrade test"
	a.gateway.operator.record(t, region, apiCall{path: "/adjustments", body: body, status: http.StatusOK})
	a.gateway.operator.record(t, region, getCall("/adjustments/"+number, object{"amount": body["amount"]}))
}

func (a *accounting) setUp(t *testing.T, old release) {
	g := a.gateway
	a.day = time.Now().UTC().Format(time.DateOnly)
	wantText(t, old.run(t, 0, g.d.command("participant", "probe", "payments")...), "data format: 6")
	a.work(t, "old")
	for i, owner := range owners {
		a.payments.record(t, i, transferCall(i, "old", 1, http.StatusConflict))

		a.disputed[i] = g.pay(t, i, "disputed", 1000)
		a.adjust(t, i, "chargeback-"+owner, object{"type": "chargeback", "payment": a.disputed[i]["id"], "amount": -300})
		g.unsettled[i] -= 300

		hold := object{"held": true, "reason": "disputes"}
		apiCall{path: "/merchants/" + owner + "/hold", body: hold, status: http.StatusOK}.send(t, g.operator.urls[i])

		a.inMiniProgram[i] = g.create(i, miniProgramOrder(), http.StatusAccepted, "awaiting_payer").send(t, g.urls[i])
		if a.inMiniProgram[i]["pay_params"] == nil {
			t.Fatalf("the mini program's payment has no pay_params: %v", a.inMiniProgram[i])
		}
	}
	a.makeDebt(t)
	a.addLimitedMerchant(t)
}

func (a *accounting) makeDebt(t *testing.T) {
	a.payments.record(t, inEast, apiCall{path: "/accounts", body: object{"kind": "buyer", "id": debtor}, status: http.StatusNoContent})
	a.adjust(t, inEast, "debt", object{"buyer": debtor, "amount": -debt})
	a.payments.balances["buyer "+debtor] = -debt
	a.gateway.operator.record(t, inEast, getCall("/buyers/"+debtor, object{"debt": debt}))
}

// addLimitedMerchant adds a merchant with an RSA key and a rate limit, and records both versions of its settings.
func (a *accounting) addLimitedMerchant(t *testing.T) {
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	must(t, err)
	der, err := x509.MarshalPKIXPublicKey(key.Public())
	must(t, err)
	const path = "/merchants/limited"
	operator := &a.gateway.operator
	for version, perSecond := range []int{5, 7} {
		limit := object{"per_second": perSecond}
		settings := object{"public_keys": []string{base64.StdEncoding.EncodeToString(der)}, "currency": "CNY", "rate_limit": limit}
		apiCall{method: http.MethodPut, path: path, body: settings, status: http.StatusOK}.send(t, operator.urls[inEast])
		operator.record(t, inEast, getCall(fmt.Sprint(path, "/versions/", version+1), object{"rate_limit": limit}))
	}
	operator.record(t, inEast, getCall(path, nil))
}

func (a *accounting) work(t *testing.T, stage string) {
	for i := range owners {
		amount := 70 * (i + 1)
		a.payments.record(t, i, transferCall(i, stage, amount, http.StatusOK))
		a.payments.balances["buyer "+owners[i]] -= amount
		a.payments.balances["buyer "+owners[1-i]] += amount
	}
}

// check does not repeat the recorded calls, because the other participants do.
func (a *accounting) check(t *testing.T) {
	g := a.gateway
	a.payments.checkBalances(t)
	for region := range owners {
		for i, owner := range owners {
			awaitFields(t, g.operator.urls[region]+"/merchants/"+owner+"/balances", object{"hold": object{"reason": "disputes"}})
			samePayment := object{"id": a.inMiniProgram[i]["id"], "pay_params": a.inMiniProgram[i]["pay_params"]}
			g.call(i, "/v1/payments", miniProgramOrder(), http.StatusAccepted, samePayment).send(t, g.urls[region])
		}
	}
}

func (a *accounting) finish(t *testing.T) {
	g := a.gateway
	for i := range owners {
		// The old release's chargeback of 300 still counts against the payment of 1000.
		excess := object{"refund_no": "excess", "amount": 701}
		g.record(t, i, g.action(i, a.disputed[i], "refunds", excess, http.StatusUnprocessableEntity, problem("refund_exceeds_payment")))
		g.refund(t, i, a.disputed[i], "rest", 700)
	}
}

// keepReports reads the day's report and the audit trail in west, once its books agree with the accounts.
func (a *accounting) keepReports(t *testing.T) {
	const auditPath = "/audit?limit=1000"
	base, reportPath := a.gateway.operator.urls[inWest], "/reports/"+a.day
	var report object
	eventually(t, func(context.Context) error {
		get(t, base+reportPath, &report)
		if !includes(report, object{"balanced": true, "checked": true}) {
			return fmt.Errorf("the old release's books do not balance: %v", report)
		}
		return nil
	})
	a.reports = map[string]object{
		reportPath: {"balanced": true, "currencies": report["currencies"], "buyers_now": report["buyers_now"]},
		auditPath:  getCall(auditPath, nil).send(t, base),
	}
}

// checkReports requires the same answers from west. Nothing may have been posted since keepReports.
func (a *accounting) checkReports(t *testing.T) {
	for path, want := range a.reports {
		awaitFields(t, a.gateway.operator.urls[inWest]+path, want)
	}
}
