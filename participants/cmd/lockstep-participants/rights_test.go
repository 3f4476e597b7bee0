package main

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"

	"github.com/lockstep-tx/lockstep/coordinator/auth"
	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/internal/payments"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/problem"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/rights"
	"github.com/lockstep-tx/lockstep/participants/internal/testca"
	"github.com/lockstep-tx/lockstep/participants/payment"
)

func TestEveryPaymentRouteHasARight(t *testing.T) {
	t.Parallel()
	c := &paymentsCmd{DB: []string{"sqlite:" + t.TempDir()}, Participant: "payments"}
	set := &assembly{upstream: &c.Upstream, log: noLog}
	defer func() { noError(t, set.close()) }()
	noError(t, c.Upstream.load(noLog))
	noError(t, set.dial(startGRPC(t, grpc.NewServer())))
	service, err := c.open(t.Context(), set, payments.Config{Name: "gateway", Log: noLog})
	noError(t, err)
	patterns := muxPatterns(reflect.ValueOf([]http.Handler{service.JoinedHandler(), service.Handler(), service.Balances.Handler(), payment.NewHandler(service.Balances, noLog)}))
	for _, path := range []string{"/openapi.json", "/v1/openapi.json"} { // These also have the routes behind a wrapped handler.
		w := httptest.NewRecorder()
		service.JoinedHandler().ServeHTTP(w, httptest.NewRequest("GET", path, nil))
		var document struct{ Paths map[string]map[string]any }
		noError(t, json.Unmarshal(w.Body.Bytes(), &document))
		for path, item := range document.Paths {
			delete(item, "parameters")
			for method := range item {
				patterns = append(patterns, strings.ToUpper(method)+" "+path)
			}
		}
	}
	checked := 0
	for _, pattern := range patterns {
		_, path, hasMethod := strings.Cut(pattern, " ")
		if !hasMethod || path == "/healthz" || path == "/v1/" || path == branch.BatchPath || strings.HasPrefix(path, "/lockstep/") {
			continue
		}
		checked++
		if !rights.Covers(pattern) {
			t.Errorf("%s has no right; add it to rights/routes.go", pattern)
		}
		if !slices.ContainsFunc(slices.Concat(apiPaths, payments.JoinedPaths), func(open string) bool { return strings.HasPrefix(path+"/", open+"/") }) {
			t.Errorf("only coordinators can reach %s; add it to payments.OperatorPaths", pattern)
		}
	}
	if checked < 80 {
		t.Errorf("only %d routes were found", checked)
	}
}

// serveWithRights guards a handler that answers with the caller's name and the body.
func serveWithRights(t *testing.T, ca *testca.Identity, flags rightsFlags) func(id *testca.Identity, token, request string) (int, string) {
	own := ca.Issue(t, "payments")
	listener := listenerFlags{Cert: own.Cert, Key: own.Key, CA: ca.Cert, Coordinators: []string{"lockstep"}, Clients: []string{"legacy"}}
	noError(t, flags.load(&listener, noLog))
	l, err := net.Listen("tcp", "127.0.0.1:0")
	noError(t, err)
	server, _ := listener.startFor(l, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if body, err := io.ReadAll(r.Body); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
		} else {
			http.Error(w, problem.OperatorOf(r)+string(body), http.StatusOK)
		}
	}), slices.Concat(apiPaths, payments.JoinedPaths))
	t.Cleanup(func() { noError(t, server.Close()) })
	return func(id *testca.Identity, token, request string) (int, string) {
		parts := append(strings.SplitN(request, " ", 3), "")
		r, err := http.NewRequestWithContext(t.Context(), parts[0], "https://"+l.Addr().String()+parts[1], strings.NewReader(parts[2]))
		noError(t, err)
		if token != "" {
			r.Header.Set("Authorization", "Bearer "+token)
		}
		response, err := (&http.Transport{TLSClientConfig: ca.Client(id), DisableKeepAlives: true}).RoundTrip(r)
		noError(t, err)
		body, err := io.ReadAll(response.Body)
		noError(t, errors.Join(err, response.Body.Close()))
		return response.StatusCode, strings.TrimSpace(string(body))
	}
}

func TestEachRightPermitsOnlyItsRequests(t *testing.T) {
	t.Parallel()
	ca := testca.New(t)
	send := serveWithRights(t, ca, rightsFlags{Pay: []string{"pay"}, Read: []string{"read"}, Money: []string{"money"}, Configure: []string{"configure"}})
	for _, name := range []string{"pay", "read", "money", "configure", "unlisted", "legacy", "lockstep"} {
		id := ca.Issue(t, name)
		for holders, requests := range map[string][]string{
			"legacy pay":           {"POST /v1/payments {}", "POST /v1/payments/1/refunds", "POST /v1/transfers"},
			"legacy read":          {"GET /payments", "GET /v1/payments?order_no=", "GET /state", "GET /merchants/shop/settlements/2026-11-20/entries"},
			"legacy read pay":      {"GET /payments?merchant=shop&order_no=1", "GET /v1/payments/1"},
			"legacy configure":     {"PATCH /settings", "PUT /merchants/shop", `POST /accounts {"kind":"merchant"}`},
			"legacy pay money":     {`POST /accounts {"kind":"buyer"}`},
			"legacy pay configure": {`POST /accounts {"kind":"article","balance":5}`, `POST /accounts/deposits {"kind":"article"}`},
			"legacy money": {
				`POST /accounts {"kind":"buyer","balance":1}`, `POST /accounts {"\u212aind":"buyer","BAL\u0041NCE":1}`, `POST /%61ccounts {"kind":"buyer","balance":1}`,
				`POST /accounts/deposits {"kind":"buyer"}`, `POST /accounts/withdrawals {}`, "POST /settlements", "POST /day-end", "POST /payments/1/refunds",
				"POST /payments/1/resolve", "POST /merchants/shop/hold", "POST /day-end/cases/1 {}",
			},
			"legacy": {`POST /day-end/cases/1 {"For":"ann"}`, "GET /v1/unknown", "DELETE /settings", "POST /buyer/pay/try?gid=g&op=try"},
			"":       {"POST /lockstep/repair", "POST /v1/payments/../../settlements", "POST /v1/payments?gid=g&op=confirm"},
		} {
			for _, request := range requests {
				want := http.StatusForbidden
				if name == "lockstep" || strings.Contains(holders, name) {
					want = http.StatusOK
				}
				status, body := send(id, "", request)
				if sent := append(strings.SplitN(request, " ", 3), "")[2]; status != want || status == http.StatusOK && body != "CN="+name+sent {
					t.Errorf("%s as %s: got %d %s, want %d", request, name, status, body, want)
				}
			}
		}
	}
	for _, body := range []string{`{"kind":"buyer","balance":9,"Balance":0}`, `{"kind":"buyer","balance":"9"}`, `{"kind":"buyer",` + strings.Repeat(" ", 65<<10) + `"balance":9}`} {
		if status, answer := send(ca.Issue(t, "pay"), "", "POST /accounts "+body); status != http.StatusBadRequest {
			t.Errorf("%.50s reached the handler: %d %.100s", body, status, answer)
		}
	}
}

func TestAViewerOfTheCoordinatorHasTheRightToRead(t *testing.T) {
	t.Parallel()
	ca, file := testca.New(t), filepath.Join(t.TempDir(), "tokens")
	viewer, viewerLine := auth.NewToken(auth.RoleViewer, "vera")
	other, otherLine := auth.NewToken(auth.RoleAdmin, "legacy")
	noError(t, os.WriteFile(file, []byte(viewerLine+"\n"+otherLine), 0o600))
	send := serveWithRights(t, ca, rightsFlags{Read: []string{"OU=viewer"}, Tokens: file})
	stranger := testca.New(t).Issue(t, "stranger", "viewer")
	nameless := ca.Sign(t, &x509.Certificate{Subject: pkix.Name{OrganizationalUnit: []string{"viewer"}}, DNSNames: []string{"books.example"}})
	for _, c := range []struct {
		id                   *testca.Identity
		token, request, want string
	}{
		{ca.Issue(t, "vera", "viewer"), "", "GET /payments", "^200 CN=vera,OU=viewer$"},
		{nameless, "", "GET /payments", "^200 books.example OU=viewer$"},
		{ca.Issue(t, "\n"+strings.Repeat("茶", 500), "viewer"), "", "GET /payments", `^200 CN=\?茶{59}#[0-9a-f]{16}$`},
		{nil, viewer, "GET /payments", "^200 token:vera$"},
		{stranger, viewer, "GET /payments", "^200 token:vera$"},
		{nil, viewer, "POST /settlements", "^403 .*--allow-money"},
		{nil, viewer, "GET /lockstep/state", "^401"},
		{nil, other, "GET /payments", "^403"},
		{nil, "wrong", "GET /payments", "^401"},
		{stranger, "", "GET /payments", "^401"},
		{nil, "", "GET /payments", "^401"},
	} {
		if status, body := send(c.id, c.token, c.request); !regexp.MustCompile(c.want).MatchString(fmt.Sprint(status, " ", body)) {
			t.Errorf("%s: got %d %s, want %s", c.request, status, body, c.want)
		}
	}
}

func TestAClientWithEveryRightCausesAWarning(t *testing.T) {
	var log strings.Builder
	noError(t, new(rightsFlags).load(&listenerFlags{Clients: []string{"checkout"}}, slog.New(slog.NewTextHandler(&log, nil))))
	if !strings.Contains(log.String(), "--allow-pay") {
		t.Errorf("the log has only %s", &log)
	}
}
