package main

import (
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
	"github.com/lockstep-tx/lockstep/chaos/internal/checkout"
	"github.com/lockstep-tx/lockstep/deploy/local"
	"github.com/lockstep-tx/lockstep/deploy/local/web"
)

// merchants send signed card payments to every region. One key serves all merchants and the service.
type merchants struct {
	dir          string
	simulator    *local.Process
	public       []string
	started      int
	key          ed25519.PrivateKey
	publicKey    string
	client       http.Client
	orders, paid atomic.Int64
}

func startChannels(ctx context.Context, bin, dir string) (m *merchants, err error) {
	m = &merchants{dir: dir, client: http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 1024}}}
	if _, m.key, err = ed25519.GenerateKey(nil); err != nil {
		return nil, err
	}
	private, privateErr := x509.MarshalPKCS8PrivateKey(m.key)
	public, publicErr := x509.MarshalPKIXPublicKey(m.key.Public())
	m.publicKey = base64.StdEncoding.EncodeToString(public)
	m.public, err = local.FreeAddrs(2)
	err = errors.Join(err, privateErr, publicErr, os.WriteFile(filepath.Join(dir, "key.pem"), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private}), 0o600))
	if err != nil {
		return nil, err
	}
	m.simulator, err = local.Start(local.Spec{Name: "simulator", Dir: dir, Path: filepath.Join(bin, "lockstep-participants"),
		Args: []string{"simulate-channels", "--dir", dir, "--service", "http://" + strings.Join(m.public, ",http://")}})
	if err != nil {
		return nil, err
	}
	if err := m.simulator.AwaitText(ctx, "ready", time.Minute); err != nil {
		return nil, errors.Join(fmt.Errorf("the simulator did not start: %w", err), m.simulator.Stop())
	}
	return m, nil
}

// nextRegion returns the arguments that connect one more region.
func (m *merchants) nextRegion() []string {
	n := m.started
	m.started++
	channels := []string{"channels.yaml", "channels-2.yaml"}[n]
	return []string{"--public-listen", m.public[n], "--channels", filepath.Join(m.dir, channels), "--signing-key", filepath.Join(m.dir, "key.pem")}
}

// payByCard repeats a new order until it is paid.
func (m *merchants) payByCard(ctx context.Context, _ int) (bool, error) {
	n := m.orders.Add(1)
	merchant := checkout.MerchantID(rand.N(checkout.Merchants))
	body := fmt.Sprintf(`{"order_no":"card%d","method":"card","card_token":"41111111111%04d1","amount":%d,"currency":"CNY"}`, n, rand.N(1000), checkout.Price)
	for {
		switch status, answer, err := m.post(ctx, m.public[n%2], merchant, body); {
		case err != nil:
			return false, err
		case status == http.StatusOK:
			m.paid.Add(1)
			return true, nil
		case status != http.StatusAccepted && status != http.StatusServiceUnavailable:
			return false, fmt.Errorf("%s: %d %s", body, status, answer)
		}
		if err := bench.Sleep(ctx, 200*time.Millisecond); err != nil {
			return false, err
		}
	}
}

func (m *merchants) post(ctx context.Context, address, merchant, body string) (int, []byte, error) {
	now := strconv.FormatInt(time.Now().Unix(), 10)
	signature := ed25519.Sign(m.key, []byte(strings.Join([]string{merchant, now, http.MethodPost, "/v1/payments", body}, "\n")))
	header := map[string]string{"Lockstep-Merchant": merchant, "Lockstep-Timestamp": now, "Lockstep-Signature": base64.StdEncoding.EncodeToString(signature)}
	return web.Request{Client: &m.client, Method: http.MethodPost, URL: "http://" + address + "/v1/payments", Header: header, Body: []byte(body)}.Send(ctx)
}
