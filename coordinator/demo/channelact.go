package demo

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/bench/proc"
)

const channelMerchant = "teahouse"

// gateways are the channel gateways of all regions, with a merchant's key.
type gateways struct {
	dir             string
	private, public []string // URLs, in the order of the regions
	key             ed25519.PrivateKey
}

func (g *gateways) path(name string) string { return filepath.Join(g.dir, name) }

// payThroughChannel makes one WeChat Pay payment at the simulator, and compares its statement with the gateway's orders.
func (d *demo) payThroughChannel(ctx context.Context) error {
	g, err := d.startGateways(ctx)
	if err != nil {
		return fmt.Errorf("start the channel gateways: %w", err)
	}
	const amount = 3650
	var payment struct {
		State  string
		PayURL string    `json:"pay_url"`
		PaidAt time.Time `json:"paid_at"`
	}
	order := object{"order_no": "tea-1", "method": "wechat", "amount": amount, "currency": "CNY"}
	for deadline, i := time.Now().Add(startLimit), 0; payment.State != "paid"; i++ {
		payment.PayURL = ""
		answer, err := g.call(ctx, http.MethodPost, g.public[i%len(g.public)]+"/v1/payments", order)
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
	d.act("Paid %s through a simulated WeChat Pay, with a signed request that was repeated in every region (merchant API: %s)", yuan(amount), g.public[0])
	day := payment.PaidAt.In(time.FixedZone("Asia/Shanghai", 8*60*60)).Format(time.DateOnly)
	if err := d.reconcileChannel(ctx, g, day); err != nil {
		return fmt.Errorf("reconcile the channel payment: %w", err)
	}
	d.act("Downloaded WeChat Pay's statement for %s and ran lockstep recon compare: 1 line, 1 matched, no difference", day)
	return nil
}

func (d *demo) reconcileChannel(ctx context.Context, g *gateways, day string) error {
	statement, err := output(ctx, d.cfg.Participants, "statement", "--channels", g.path("channels.yaml"), "--channel", "wechat", "--day", day, "--out", g.path("statements"))
	if err != nil {
		return err
	}
	var orders []byte
	for deadline := time.Now().Add(startLimit); !bytes.Contains(orders, []byte(",paid,")) && time.Now().Before(deadline); time.Sleep(100 * time.Millisecond) {
		if orders, err = g.call(ctx, http.MethodGet, g.private[0]+"/channels/wechat/orders?day="+day, nil); err != nil { // It may be a replica.
			return err
		}
	}
	if err := os.WriteFile(g.path("orders.csv"), orders, 0o600); err != nil {
		return err
	}
	out, err := d.lockstep(ctx, "recon", "compare", "--partial", strings.TrimSpace(statement), "--mapping", g.path("recon-wechat.yaml"), "--orders", g.path("orders.csv"), "--html", g.path("report.html"))
	if err == nil && !strings.Contains(out, " 1 statement lines, 1 matched") {
		err = fmt.Errorf("expected one matched line: %s", out)
	}
	return err
}

func (d *demo) startGateways(ctx context.Context) (*gateways, error) {
	g, w := &gateways{dir: filepath.Join(d.dir, "channels")}, d.world
	addrs, err := proc.FreeAddrs(2 * len(w.regions))
	if err != nil {
		return nil, err
	}
	for i := range w.regions {
		g.private, g.public = append(g.private, "http://"+addrs[2*i]), append(g.public, "http://"+addrs[2*i+1])
	}
	merchantKey, err := g.createKeys()
	if err != nil {
		return nil, err
	}
	begin := func(name string, ready func(*process) bool, args ...string) error {
		p, err := start(d.cfg.Participants, g.path(name+".log"), args...)
		if err != nil {
			return err
		}
		w.procs = append(w.procs, p)
		return p.await(ctx, name, func() bool { return ready(p) })
	}
	err = begin("simulator", func(p *process) bool { return strings.Contains(p.tail(), "ready") }, "simulate-channels", "--dir", g.dir, "--service", g.public[0])
	var endpoints []string
	for i, r := range w.regions {
		if endpoints = append(endpoints, r.name+"="+g.private[i]); err == nil {
			err = begin("gateway-"+r.name, func(*process) bool { return ok(ctx, g.private[i]+"/healthz") }, "gateway", "--db", "sqlite:"+g.path(r.name+".db"),
				"--coordinator", r.addr.GRPC, "--channels", g.path("channels.yaml"), "--signing-key", g.path("gateway.pem"), "--listen", addrs[2*i], "--public-listen", addrs[2*i+1])
		}
	}
	if err == nil {
		_, err = d.lockstep(ctx, "participant", "set", "gateway", "--context", w.context, "--placement", "replicated", "--account-field", "account", "--endpoint", strings.Join(endpoints, ","))
	}
	if err == nil {
		_, err = g.call(ctx, http.MethodPut, g.private[0]+"/settings", object{"zone": "Asia/Shanghai", "channels": object{"wechat": object{"currencies": []string{"CNY"}}}})
	}
	if err == nil {
		_, err = g.call(ctx, http.MethodPut, g.private[0]+"/merchants/"+channelMerchant, object{"currency": "CNY", "public_keys": []string{merchantKey}, "fee": object{"basis_points": 60}})
	}
	return g, err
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
		r, err := http.NewRequestWithContext(ctx, method, url, bytes.NewReader(body))
		if err != nil {
			return nil, err
		}
		now := strconv.FormatInt(time.Now().Unix(), 10)
		signed := strings.Join([]string{channelMerchant, now, method, r.URL.RequestURI(), string(body)}, "\n")
		r.Header.Set("Lockstep-Merchant", channelMerchant)
		r.Header.Set("Lockstep-Timestamp", now)
		r.Header.Set("Lockstep-Signature", base64.StdEncoding.EncodeToString(ed25519.Sign(g.key, []byte(signed))))
		response, err := (&http.Client{Timeout: startLimit}).Do(r)
		if err != nil {
			return nil, err
		}
		answer, err := io.ReadAll(response.Body)
		if err = errors.Join(err, response.Body.Close()); err != nil || response.StatusCode/100 == 2 {
			return answer, err
		}
		if response.StatusCode != http.StatusServiceUnavailable || time.Now().After(deadline) {
			return nil, fmt.Errorf("%s %s: %s: %s", method, r.URL.Path, response.Status, answer)
		}
	}
}
