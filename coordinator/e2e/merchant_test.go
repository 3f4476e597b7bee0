//go:build servers

package e2e

import (
	"bytes"
	"cmp"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// merchantClient is a merchant of the gateway, written from docs/reference/gateway.md.
type merchantClient struct {
	t        *testing.T
	id       string
	key      ed25519.PrivateKey
	regions  []string // the public URLs
	turn     atomic.Int64
	receiver *httptest.Server
	events   sync.Map // "TYPE ID"
}

type channelPayment struct {
	ID, State, Reason string
	PayURL            string `json:"pay_url"`
	Attempts          []struct{ Channel, State, Code string }
}

func signedText(merchant, timestamp, method, target string, body []byte) []byte {
	return fmt.Appendf(nil, "%s\n%s\n%s\n%s\n%s", merchant, timestamp, method, target, body)
}

// newMerchantClient rejects the first delivery of every notification. Without an id it is a subscriber.
func newMerchantClient(t *testing.T, id string, gateway ed25519.PublicKey, regions []string) *merchantClient {
	c := &merchantClient{t: t, id: id, key: ed25519.NewKeyFromSeed(fmt.Appendf(nil, "%32s", id)), regions: regions}
	var seen sync.Map
	c.receiver = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil { // Its sender was killed.
			return
		}
		var event struct{ ID, Type, Merchant string }
		signature, err := base64.StdEncoding.DecodeString(r.Header.Get("Lockstep-Signature"))
		if err = errors.Join(err, json.Unmarshal(body, &event)); err != nil || !ed25519.Verify(gateway, signedText(cmp.Or(id, event.Merchant), r.Header.Get("Lockstep-Timestamp"), r.Method, r.RequestURI, body), signature) {
			t.Errorf("notification %s is not correctly signed (%v)", body, err)
		}
		if _, again := seen.LoadOrStore(event.ID, true); again {
			c.events.Store(event.Type+" "+event.ID, true)
		} else {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}))
	t.Cleanup(c.receiver.Close)
	return c
}

func (c *merchantClient) settings() m {
	der, err := x509.MarshalPKIXPublicKey(c.key.Public())
	if err != nil {
		c.t.Fatal(err)
	}
	return m{"public_keys": []string{base64.StdEncoding.EncodeToString(der)}, "currency": "CNY", "top_ups": true, "fee": m{"basis_points": 100}, "notify_url": c.receiver.URL + "/events"}
}

func exchange(r *http.Request) (int, []byte, error) {
	response, err := (&http.Client{Timeout: time.Minute}).Do(r)
	if err != nil {
		return 0, nil, err
	}
	text, err := io.ReadAll(response.Body)
	return response.StatusCode, text, errors.Join(err, response.Body.Close())
}

// post repeats a request, alternating between the regions, until its answer is no longer processing.
func (c *merchantClient) post(path string, request m) (p channelPayment, err error) {
	body, err := json.Marshal(request)
	if err != nil {
		return p, err
	}
	for deadline := time.Now().Add(4 * time.Minute); time.Now().Before(deadline) && c.t.Context().Err() == nil; time.Sleep(200 * time.Millisecond) {
		r, failure := http.NewRequestWithContext(c.t.Context(), "POST", c.regions[int(c.turn.Add(1))%len(c.regions)]+path, bytes.NewReader(body))
		if failure != nil {
			return p, failure
		}
		now := strconv.FormatInt(time.Now().Unix(), 10)
		r.Header.Set("Lockstep-Merchant", c.id)
		r.Header.Set("Lockstep-Timestamp", now)
		r.Header.Set("Lockstep-Signature", base64.StdEncoding.EncodeToString(ed25519.Sign(c.key, signedText(c.id, now, "POST", path, body))))
		status, text, failure := exchange(r)
		err, p = fmt.Errorf("%s %s: %d %s (%v)", path, body, status, text, failure), channelPayment{}
		switch {
		case failure != nil, status == http.StatusServiceUnavailable:
		case json.Unmarshal(text, &p) != nil, p.State == "":
			return p, err
		case p.State != "processing":
			return p, nil
		}
	}
	return p, err
}
