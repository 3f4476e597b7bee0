//go:build servers

package e2e

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// East acknowledges a top-up and a payment without Kafka. Both are repeated in west, which limits the buyer to 300.
func TestATopUpAndAPaymentCountOnceUnderThePolicyLimit(t *testing.T) {
	t.Parallel()
	d := newDeployment(t)
	bin, err := shopProgram()
	noError(t, err)
	addrs, keyFile := freeAddrs(t, 2), filepath.Join(d.dir, "signing.pem")
	public := []string{"http://" + addrs[0], "http://" + addrs[1]}
	simulator := startChild(t, filepath.Join(d.dir, "simulator.log"), bin, "simulate-channels", "--dir", d.dir, "--service", strings.Join(public, ","), "--lose", "0", "--repeat", "0")
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	der, err := x509.MarshalPKCS8PrivateKey(key)
	noError(t, err)
	noError(t, os.WriteFile(keyFile, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), 0o600))
	eventually(t, time.Minute, "the simulator is ready", func() bool { return strings.Contains(simulator.text(), "ready") })
	flags := map[string][]string{}
	for i, channels := range []string{"channels.yaml", "channels-2.yaml"} {
		flags[regionNames[i]] = []string{"--public-listen", addrs[i], "--channels", filepath.Join(d.dir, channels), "--signing-key", keyFile}
	}
	p := newPaymentRegionsWith(t, d, flags)
	platform := newMerchantClient(t, p.merchant, key.Public().(ed25519.PublicKey), nil)
	p.east.final("PUT", "/settings", m{"zone": "UTC", "channels": m{"card": m{"currencies": []string{"CNY"}}}}, 200)
	p.east.final("PUT", "/merchants/"+p.merchant, platform.settings(), 200)
	topUp := func(url string) {
		t.Helper()
		platform.regions = []string{url}
		got, err := platform.post("/v1/payments", m{"order_no": "top-up", "method": "card", "card_token": "4111111111111111", "amount": 500, "currency": "CNY", "top_up": p.buyer})
		if err != nil || got.State != "paid" || len(got.Attempts) != 1 {
			t.Fatalf("the top-up: %+v, %v", got, err)
		}
	}
	p.awaitReplicated("east")
	p.broker["east"].kill()
	topUp(public[0])
	p.payIn("east", "unreplicated", 200)
	p.awaitSpent(200-500, "east")
	p.lose("east")

	p.failOver("east", "west", "--at-risk", "limit", "--cap", "300", "--slots", "0-1023")
	topUp(public[1])
	p.payIn("west", "unreplicated", 200)
	p.wantUnavailable("west", "POST", "/v1/payments", p.order("beyond the cap", 101))
	p.awaitSpent(200-500, "west")

	p.bringBack("east")
	p.recoverRegion(0, "east is current", "east", "--no-failback")
	topUp(public[0])
	p.payIn("east", "unreplicated", 200)
	p.payIn("east", "beyond the cap", 101)
	p.awaitSpent(301 - 500)
}
