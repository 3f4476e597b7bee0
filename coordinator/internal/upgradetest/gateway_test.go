//go:build servers

package upgradetest

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"maps"
	"net/http"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"
)

// gateway is lockstep-participants gateway with simulated channels and a merchant in each region.
type gateway struct {
	history  // of the merchants' API
	operator history
	d        deployment
	services [2]*service
	key      ed25519.PrivateKey // signs for the gateway and for both merchants

	unsettled [2]int // what each merchant is owed
	// The old release leaves these payments open, for each merchant.
	refundable, authorized, challenged, awaitingPayer [2]object
}

const feeBasisPoints = 100

// newGateway starts the channel simulator. It stands for external systems, so it runs throughout the test.
func newGateway(t *testing.T, old release, d deployment, database databaseFlags) *gateway {
	g := &gateway{d: d, key: ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))}
	der, err := x509.MarshalPKCS8PrivateKey(g.key)
	must(t, err)
	keyFile := writeFile(t, "key.pem", string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})))
	dir, channels := t.TempDir(), [2]string{"channels.yaml", "channels-2.yaml"}
	for i, r := range d.regions() {
		private, public := freeAddr(t), freeAddr(t)
		g.operator.urls[i], g.urls[i] = "http://"+private, "http://"+public
		g.services[i] = &service{ready: g.operator.urls[i] + "/healthz", argv: append([]string{
			"lockstep-participants", "gateway", "--listen", private, "--public-listen", public, "--coordinator", r.grpc,
			"--channels", filepath.Join(dir, channels[i]), "--signing-key", keyFile,
		}, database(t, i)...)}
	}
	old.start(t, &service{readyText: "ready;", argv: []string{
		"lockstep-participants", "simulate-channels", "--dir", dir, "--service", strings.Join(g.urls[:], ","),
	}})
	return g
}

// call returns a signed request of a region's merchant.
func (g *gateway) call(region int, path string, body object, status int, want object) apiCall {
	return apiCall{path: path, body: body, status: status, want: want, sign: func(r *http.Request, body []byte) {
		now := strconv.FormatInt(time.Now().Unix(), 10)
		text := fmt.Appendf(nil, "%s\n%s\n%s\n%s\n%s", owners[region], now, r.Method, r.URL.RequestURI(), body)
		r.Header.Set("Lockstep-Merchant", owners[region])
		r.Header.Set("Lockstep-Timestamp", now)
		r.Header.Set("Lockstep-Signature", base64.StdEncoding.EncodeToString(ed25519.Sign(g.key, text)))
	}}
}

func (g *gateway) create(region int, body object, status int, state string) apiCall {
	return g.call(region, "/v1/payments", body, status, object{"state": state})
}

func cardOrder(number string, amount int, overrides object) object {
	body := object{"order_no": number, "method": "card", "card_token": "4111111111111111", "amount": amount, "currency": "CNY"}
	maps.Copy(body, overrides)
	return body
}

func walletOrder() object {
	return object{"order_no": "wallet", "method": "wechat", "amount": 3200, "currency": "CNY"}
}

func (g *gateway) expectPaid(region, amount int) {
	g.unsettled[region] += amount - amount*feeBasisPoints/10_000
}

func (g *gateway) pay(t *testing.T, region int, number string, amount int) object {
	t.Helper()
	g.expectPaid(region, amount)
	return g.create(region, cardOrder(number, amount, nil), http.StatusOK, "paid").send(t, g.urls[region])
}

func (g *gateway) action(region int, payment object, action string, body object, status int, want object) apiCall {
	return g.call(region, fmt.Sprintf("/v1/payments/%s/%s", payment["id"], action), body, status, want)
}

func (g *gateway) refund(t *testing.T, region int, payment object, number string, amount int) {
	t.Helper()
	g.record(t, region, g.action(region, payment, "refunds", object{"refund_no": number, "amount": amount}, http.StatusOK, object{"state": "refunded"}))
	g.unsettled[region] -= amount
}

func (g *gateway) setUp(t *testing.T, old release) {
	g.d.register(t, old, "gateway", "account", g.operator.urls)
	configure := func(path string, body object) {
		apiCall{method: http.MethodPut, path: path, body: body, status: http.StatusOK}.send(t, g.operator.urls[inEast])
		g.operator.record(t, inEast, apiCall{method: http.MethodGet, path: path, status: http.StatusOK})
	}
	cny := object{"currencies": []string{"CNY"}}
	configure("/settings", object{"zone": "UTC", "channels": object{"card": cny, "wechat": cny}, "risk": []object{
		{"name": "blocked", "when": "payer == 'mallory'", "action": "deny"},
		{"name": "abroad", "when": "country == 'FR'", "action": "challenge"},
	}})
	der, err := x509.MarshalPKIXPublicKey(g.key.Public())
	must(t, err)
	for i, merchant := range owners {
		configure("/merchants/"+merchant, object{
			"public_keys": []string{base64.StdEncoding.EncodeToString(der)}, "currency": "CNY", "fee": object{"basis_points": feeBasisPoints},
		})
		g.refund(t, i, g.pay(t, i, "paid", 100), "r", refund)
		g.operator.record(t, i, apiCall{
			path: "/settlements", body: object{"cycle": time.Now().UTC().Format(time.DateOnly), "merchant": merchant, "early": true},
			status: http.StatusOK, want: object{"settlements": []any{object{"payouts": []any{object{"amount": g.unsettled[i]}}}}},
		})
		g.unsettled[i] = 0
		for _, c := range []apiCall{
			g.create(i, cardOrder("paid", 100, nil), http.StatusOK, "paid"),
			g.create(i, cardOrder("declined", 100, object{"card_token": "4000000000000002"}), http.StatusUnprocessableEntity, "failed"),
			g.create(i, cardOrder("denied", 100, object{"payer": "mallory"}), http.StatusUnprocessableEntity, "denied"),
			g.call(i, "/v1/payments", cardOrder("paid", 101, nil), http.StatusConflict, problem("duplicate_order")),
		} {
			g.record(t, i, c)
		}
		g.refundable[i] = g.pay(t, i, "refundable", 400)
		g.refund(t, i, g.refundable[i], "first", 100)
		g.authorized[i] = g.create(i, cardOrder("authorized", 800, object{"manual_capture": true}), http.StatusAccepted, "authorized").send(t, g.urls[i])
		g.challenged[i] = g.create(i, cardOrder("challenged", 1600, object{"country": "FR"}), http.StatusAccepted, "challenged").send(t, g.urls[i])
		g.awaitingPayer[i] = g.create(i, walletOrder(), http.StatusAccepted, "awaiting_payer").send(t, g.urls[i])
	}
}

func (g *gateway) work(t *testing.T, stage string) {
	for i := range owners {
		g.refund(t, i, g.pay(t, i, stage, 6400), "r", refund)
		g.record(t, i, g.create(i, cardOrder(stage, 6400, nil), http.StatusOK, "paid"))
	}
}

func (g *gateway) finish(t *testing.T) {
	paid := object{"state": "paid"}
	for i := range owners {
		g.record(t, i, g.action(i, g.authorized[i], "capture", object{}, http.StatusOK, paid))
		g.record(t, i, g.action(i, g.challenged[i], "challenge", object{"passed": true}, http.StatusOK, paid))
		post(t, fmt.Sprint(g.awaitingPayer[i]["pay_url"]), "")
		awaitFields(t, fmt.Sprint(g.operator.urls[i], "/payments/", g.awaitingPayer[i]["id"]), paid)
		g.record(t, i, g.create(i, walletOrder(), http.StatusOK, "paid"))
		g.expectPaid(i, 800+1600+3200)
		// The old release's refund still counts against the payment of 400.
		excess := object{"refund_no": "excess", "amount": 301}
		g.record(t, i, g.action(i, g.refundable[i], "refunds", excess, http.StatusUnprocessableEntity, problem("refund_exceeds_payment")))
		g.refund(t, i, g.refundable[i], "rest", 300)
	}
}

func (g *gateway) check(t *testing.T) {
	g.replay(t)
	g.operator.replay(t)
	for _, base := range g.operator.urls {
		awaitFields(t, base+"/state", object{"faults": []any{}, "balances": object{"merchant": object{"CNY": g.unsettled[inEast] + g.unsettled[inWest]}}})
	}
}
