package demo

import (
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/deploy/local"
	"github.com/lockstep-tx/lockstep/deploy/local/web"
)

const channelMerchant = "teahouse"

// gateways are the payment service's addresses for channel payments, with a merchant's key.
type gateways struct {
	dir             string
	private, public []string // in the order of the regions
	key             ed25519.PrivateKey
	publicKey       string
}

func (g *gateways) path(name string) string { return filepath.Join(g.dir, name) }

// payThroughChannel makes one WeChat Pay payment at the simulator, and ends the business day.
// It runs before the load, because a settlement waits up to 15 s for the other region to book its payments.
func (d *demo) payThroughChannel(ctx context.Context) error {
	g := d.world.gateways
	const amount = 3650
	var payment struct {
		State  string
		PayURL string    `json:"pay_url"`
		PaidAt time.Time `json:"paid_at"`
	}
	order := object{"order_no": "tea-1", "method": "wechat", "amount": amount, "currency": "CNY"}
	for deadline, i := time.Now().Add(startLimit), 0; payment.State != "paid"; i++ {
		payment.PayURL = ""
		answer, err := g.call(ctx, http.MethodPost, "http://"+g.public[i%len(g.public)]+"/v1/payments", order)
		if err == nil {
			err = json.Unmarshal(answer, &payment)
		}
		if err == nil && payment.PayURL != "" { // The payer scans the code.
			_, err = g.call(ctx, http.MethodPost, payment.PayURL, nil)
		}
		if err != nil || time.Now().After(deadline) {
			return errors.Join(fmt.Errorf("the channel payment is %q", payment.State), err)
		}
		time.Sleep(100 * time.Millisecond)
	}
	d.act("Paid %s through a simulated WeChat Pay, with a signed request that was repeated in every region (merchant API: http://%s)", yuan(amount), g.public[0])
	day := payment.PaidAt.In(time.FixedZone("Asia/Shanghai", 8*60*60)).Format(time.DateOnly)
	answer, err := g.call(ctx, http.MethodPost, d.home().shop+"/day-end", object{"day": day, "early": true})
	if err != nil {
		return fmt.Errorf("end the day: %w", err)
	}
	var report struct {
		Channels map[string]struct{ Matched, Cases int }
		Settled  bool
	}
	err = json.Unmarshal(answer, &report)
	if wechat := report.Channels["wechat"]; err != nil || wechat.Matched != 1 || wechat.Cases != 0 || !report.Settled {
		return errors.Join(fmt.Errorf("expected one matched line and a settlement: %s", answer), err)
	}
	d.act("Ended the day %s: WeChat Pay's statement has 1 matched line and no difference, and the merchants are settled", day)
	return nil
}

func (d *demo) startChannels(ctx context.Context) error {
	w := d.world
	addrs, err := local.FreeAddrs(2 * len(w.regions))
	if err != nil {
		return err
	}
	g := &gateways{dir: filepath.Join(d.dir, "channels"), private: addrs[:len(w.regions)], public: addrs[len(w.regions):]}
	w.gateways = g
	if g.publicKey, err = g.createKeys(); err != nil {
		return err
	}
	simulator := w.Node("channels/simulator", local.Command{Program: "lockstep-participants", Args: []string{"simulate-channels", "--dir", g.dir, "--service", "http://" + g.public[0]}})
	w.helpers = append(w.helpers, simulator)
	if err := simulator.Launch(); err != nil {
		return err
	}
	return simulator.Process().AwaitText(ctx, "ready", startLimit)
}

func (d *demo) setUpChannels(ctx context.Context) error {
	g := d.world.gateways
	_, err := g.call(ctx, http.MethodPut, d.home().shop+"/settings", object{"zone": "Asia/Shanghai", "channels": object{"wechat": object{"currencies": []string{"CNY"}}}})
	if err == nil {
		_, err = g.call(ctx, http.MethodPut, d.home().shop+"/merchants/"+channelMerchant, object{"currency": "CNY", "public_keys": []string{g.publicKey}, "fee": object{"basis_points": 60}})
	}
	return err
}

// createKeys writes the private keys of the gateway and the merchant, and returns the merchant's public key.
func (g *gateways) createKeys() (string, error) {
	if err := os.MkdirAll(g.dir, 0o700); err != nil {
		return "", err
	}
	for _, name := range []string{"gateway", channelMerchant} {
		var der []byte
		var err error
		if _, g.key, err = ed25519.GenerateKey(nil); err == nil {
			der, err = x509.MarshalPKCS8PrivateKey(g.key)
		}
		if err == nil {
			err = os.WriteFile(g.path(name+".pem"), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), 0o600)
		}
		if err != nil {
			return "", err
		}
	}
	der, err := x509.MarshalPKIXPublicKey(g.key.Public())
	return base64.StdEncoding.EncodeToString(der), err
}

// call sends a request with the merchant's signature, and repeats it while the answer is 503.
func (g *gateways) call(ctx context.Context, method, url string, request object) ([]byte, error) {
	body, err := json.Marshal(request)
	if err != nil {
		return nil, err
	}
	for deadline := time.Now().Add(startLimit); ; time.Sleep(retryPause) {
		now := strconv.FormatInt(time.Now().Unix(), 10)
		path := "/" + strings.SplitN(url, "/", 4)[3]
		signature := ed25519.Sign(g.key, []byte(strings.Join([]string{channelMerchant, now, method, path, string(body)}, "\n")))
		header := map[string]string{"Lockstep-Merchant": channelMerchant, "Lockstep-Timestamp": now, "Lockstep-Signature": base64.StdEncoding.EncodeToString(signature)}
		status, answer, err := web.Request{Method: method, URL: url, Header: header, Body: body, Limit: startLimit}.Send(ctx)
		if err != nil || status/100 == 2 {
			return answer, err
		}
		if status != http.StatusServiceUnavailable || time.Now().After(deadline) {
			return nil, fmt.Errorf("%s %s: %d: %s", method, path, status, answer)
		}
	}
}
