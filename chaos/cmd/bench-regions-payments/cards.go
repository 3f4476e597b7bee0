package main

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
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
	"github.com/lockstep-tx/lockstep/coordinator/bench/proc"
)

// merchants send signed card payments to every region. One key serves all merchants and the service.
type merchants struct {
	dir          string
	simulator    *proc.Process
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
	m.public, err = proc.FreeAddrs(2)
	err = errors.Join(err, privateErr, publicErr, os.WriteFile(filepath.Join(dir, "key.pem"), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private}), 0o600))
	if err != nil {
		return nil, err
	}
	m.simulator, err = proc.Start(proc.Spec{Name: "simulator", Dir: dir, Path: filepath.Join(bin, "lockstep-participants"),
		Args: []string{"simulate-channels", "--dir", dir, "--service", "http://" + strings.Join(m.public, ",http://")}})
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for {
		log, err := os.ReadFile(m.simulator.Log)
		if bytes.Contains(log, []byte("ready")) {
			return m, nil
		}
		if err := errors.Join(err, bench.Sleep(ctx, 50*time.Millisecond)); err != nil {
			return nil, errors.Join(fmt.Errorf("the simulator did not start: %w: %s", err, log), m.simulator.Stop())
		}
	}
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
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+address+"/v1/payments", strings.NewReader(body))
	if err != nil {
		return 0, nil, err
	}
	now := strconv.FormatInt(time.Now().Unix(), 10)
	signed := strings.Join([]string{merchant, now, r.Method, r.URL.Path, body}, "\n")
	r.Header.Set("Lockstep-Merchant", merchant)
	r.Header.Set("Lockstep-Timestamp", now)
	r.Header.Set("Lockstep-Signature", base64.StdEncoding.EncodeToString(ed25519.Sign(m.key, []byte(signed))))
	response, err := m.client.Do(r)
	if err != nil {
		return 0, nil, err
	}
	answer, err := io.ReadAll(response.Body)
	return response.StatusCode, answer, errors.Join(err, response.Body.Close())
}
