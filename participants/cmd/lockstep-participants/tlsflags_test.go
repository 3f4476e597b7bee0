package main

import (
	"bytes"
	"crypto/tls"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/alecthomas/kong"

	"github.com/lockstep-tx/lockstep/participants/internal/testca"
	"github.com/lockstep-tx/lockstep/participants/ledger"
	"github.com/lockstep-tx/lockstep/participants/money"
)

func TestCheckTestsAuthentication(t *testing.T) {
	t.Parallel()
	ca := testca.New(t)
	coordinator, viewer := ca.Issue(t, "lockstep"), ca.Issue(t, "watcher", "viewer")
	funded := func() *wallets {
		w := testWallets(t)
		noError(t, w.book.OpenWalletIn(t.Context(), w.barrier.DB(), ledger.Account{ID: "ann", Currency: money.DefaultCurrency}, 1000))
		return w
	}
	https := func(handler http.Handler, mode tls.ClientAuthType) []string {
		s := httptest.NewUnstartedServer(handler)
		s.TLS = &tls.Config{Certificates: []tls.Certificate{coordinator.Pair}, ClientAuth: mode, ClientCAs: ca.Client(nil).RootCAs}
		s.Config.ErrorLog = log.New(io.Discard, "", 0)
		s.StartTLS()
		t.Cleanup(s.Close)
		return []string{"--url", s.URL + "/wallet/pay", "--state-url", s.URL + "/balances", "--region-url", s.URL}
	}
	guarded := func(open string) []string {
		mux, handler := http.NewServeMux(), funded().handler()
		mux.Handle("/", testGuard(t, ca).Server("", handler, apiPaths...).Handler)
		mux.Handle(open, handler)
		return https(mux, tls.RequestClientCert)
	}
	for name, c := range map[string]struct {
		args []string
		code int
		says string
	}{
		"guarded":               {guarded("/nothing"), 0, " 0 failed, 0 not checked"},
		"guarded gRPC":          {[]string{"--url", "grpcs://" + startGRPC(t, funded().kit.GRPCServer(testGuard(t, ca).GRPCOptions()...)) + "/wallet.pay"}, 3, "PASS         another certificate"},
		"open try":              {guarded("/wallet/pay/try"), 1, "try with a higher epoch is answered 200"},
		"open fence":            {guarded("/lockstep/fence"), 1, "POST /lockstep/fence is answered 400"},
		"no authentication":     {https(funded().handler(), tls.NoClientCert), 1, " 3 failed"},
		"unverified":            {https(funded().handler(), tls.RequireAnyClientCert), 1, "FAIL         a self-signed"},
		"any certificate of CA": {https(funded().handler(), tls.RequireAndVerifyClientCert), 1, " 1 failed"},
	} {
		var out bytes.Buffer
		args := append([]string{"check", "--payload", `{"account":"ann","amount":1}`, "--refused", `{"account":"ann","amount":5000}`,
			"--ca", ca.Cert, "--cert", coordinator.Cert, "--key", coordinator.Key, "--other-cert", viewer.Cert, "--other-key", viewer.Key}, c.args...)
		if code := run(t.Context(), args, &out, &out); code != c.code || !strings.Contains(out.String(), c.says) {
			t.Errorf("%s: exit %d, want %d and %q:\n%s", name, code, c.code, c.says, &out)
		}
	}
}

func TestTLSFlagsAreValidated(t *testing.T) {
	t.Parallel()
	const protected = " --tls-cert c --tls-key k --tls-client-ca a --allow-coordinator n"
	for args, want := range map[string]string{
		"wallet --listen :1" + protected:                                       "",
		"serve --listen :1" + protected:                                        "",
		"serve --replicated --listen :1 --coordinator c:1" + protected:         "",
		"serve --listen :1 --coordinator c:1" + protected:                      "requires --base-url",
		"serve --base-url http://x" + protected:                                "must use https://",
		"wallet --listen :1":                                                   "off loopback requires",
		"wallet --tls-cert c --tls-key k":                                      "requires all of",
		"serve --allow-client x":                                               "requires all of",
		"serve --coordinator-cert c":                                           "--coordinator-key",
		"serve --replicated --coordinator c:1 --coordinator-token-file t":      "unencrypted",
		"wallet --clean http://c --coordinator-tls --coordinator-token-file t": "unencrypted",
	} {
		_, err := kong.Must(&cli{}).Parse(strings.Fields(args + " --db d"))
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", args, err, want)
		}
	}
}

func TestCleanPresentsItsCredentials(t *testing.T) {
	t.Parallel()
	ca, token, seen := testca.New(t), t.TempDir()+"/token", make(chan string, 8)
	own := ca.Issue(t, "wallet")
	noError(t, os.WriteFile(token, []byte("lk_test\n"), 0o600))
	admin := httptest.NewUnstartedServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		seen <- r.URL.Path + " " + r.Header.Get("Authorization")
	}))
	admin.TLS = &tls.Config{Certificates: []tls.Certificate{own.Pair}, ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: ca.Client(nil).RootCAs}
	admin.StartTLS()
	t.Cleanup(admin.Close)
	startProtected(t, ca, "wallet", "--db", "sqlite:"+t.TempDir()+"/w.db", "--clean", admin.URL,
		"--coordinator-ca", ca.Cert, "--coordinator-cert", own.Cert, "--coordinator-key", own.Key, "--coordinator-token-file", token)
	select {
	case got := <-seen:
		if got != "/v1/floors Bearer lk_test" {
			t.Errorf("the coordinator received %q", got)
		}
	case <-time.After(time.Minute):
		t.Error("the coordinator received no request")
	}
}
