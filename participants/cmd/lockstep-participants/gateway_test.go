package main

import (
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/channel/simulator"
	"github.com/lockstep-tx/lockstep/participants/internal/testca"
)

// gatewayArgs returns valid arguments and the file with the public port. The coordinator is a server that does not speak gRPC.
func gatewayArgs(t *testing.T) (args []string, portFile string) {
	dir := t.TempDir()
	sim, err := simulator.Start(simulator.Config{Dir: dir, Accounts: map[string]channel.Kind{"card": channel.Card}})
	noError(t, err)
	t.Cleanup(func() { noError(t, sim.Close()) })
	other := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(other.Close)
	noError(t, sim.WriteChannels(dir+"/channels.yaml", other.URL))
	der, err := x509.MarshalPKCS8PrivateKey(ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)))
	noError(t, err)
	noError(t, os.WriteFile(dir+"/key.pem", pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), 0o600))
	return []string{"gateway", "--db", "sqlite:" + dir + "/db", "--channels", dir + "/channels.yaml", "--signing-key", dir + "/key.pem",
		"--public-listen", "127.0.0.1:0", "--public-port-file", dir + "/port", "--coordinator", other.Listener.Addr().String()}, dir + "/port"
}

func TestTheGatewaySeparatesMerchantsFromOperators(t *testing.T) {
	t.Parallel()
	ca := testca.New(t)
	own := ca.Issue(t, "public")
	args, portFile := gatewayArgs(t)
	private := startProtected(t, ca, append(args, "--public-cert", own.Cert, "--public-key", own.Key)...)
	port, err := os.ReadFile(portFile)
	noError(t, err)
	public := "127.0.0.1:" + strings.TrimSpace(string(port))
	status := func(id *testca.Identity, base, route string) int {
		method, path, _ := strings.Cut(route, " ")
		r, err := http.NewRequestWithContext(t.Context(), method, base+path, strings.NewReader("{"))
		noError(t, err)
		response, err := (&http.Client{Transport: &http.Transport{TLSClientConfig: ca.Client(id), DisableKeepAlives: true}}).Do(r)
		noError(t, err)
		noError(t, response.Body.Close())
		return response.StatusCode
	}
	operator, unlisted := ca.Issue(t, "back-office", "application"), ca.Issue(t, "shop")
	for _, route := range []string{"GET /settings", "PUT /settings", "PUT /merchants/m", "GET /merchants/m/balances", "GET /payments/x", "GET /channels/card/orders", "POST /settlements", "GET /state"} {
		got := []int{status(nil, private, route), status(unlisted, private, route), status(operator, "https://"+public, route)}
		if admitted := status(operator, private, route); !slices.Equal(got, []int{401, 403, 404}) || admitted == 401 || admitted == 403 {
			t.Errorf("%s: anonymous, unlisted and on the public address %v; an operator %d", route, got, admitted)
		}
	}
	if read, pay := status(operator, private, "POST /lockstep/read"), status(nil, "https://"+public, "POST /v1/payments"); read != 403 || pay != 401 {
		t.Errorf("an operator's protocol call got %d, and an unsigned payment %d", read, pay)
	}
}

func TestTheGatewayRefusesUnsafeOrWrongFlags(t *testing.T) {
	t.Parallel()
	args, _ := gatewayArgs(t)
	ctx, cancel := context.WithCancel(t.Context())
	cancel() // Wrongly accepted flags must not start a server.
	for cause, more := range map[string][]string{
		"requires --public-cert": {"--public-listen", "0.0.0.0:0"},
		"requires --tls-cert":    {"--listen", "0.0.0.0:0"},
		"--anonymous-tries does": {"--anonymous-tries"},
		"without a scheme":       {"--coordinator", "http://127.0.0.1:0"},
		"openssl genpkey":        {"--signing-key", testca.New(t).Cert},
		"--channels":             {"--channels", filepath.Join(t.TempDir(), "missing")},
	} {
		var stderr strings.Builder
		if code := run(ctx, slices.Concat(args, more), io.Discard, &stderr); code == 0 || !strings.Contains(stderr.String(), cause) {
			t.Errorf("%v: exit code %d, %s", more, code, &stderr)
		}
	}
}
