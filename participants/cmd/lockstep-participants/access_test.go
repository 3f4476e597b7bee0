package main

import (
	"context"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"io"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/internal/payments"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/balance"
	"github.com/lockstep-tx/lockstep/participants/internal/testca"
	"github.com/lockstep-tx/lockstep/participants/payment"
	"github.com/lockstep-tx/lockstep/region/slot"
)

var noLog = slog.New(slog.DiscardHandler)

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Levels of access, each of which includes the lower ones.
const (
	levelAnonymous = iota
	levelUnlisted
	levelClient
	levelCoordinator
)

type credential struct {
	name  string
	id    *testca.Identity
	level int
}

// rejection returns the expected status, or 0 if the request must be admitted.
func (c credential) rejection(need int) int {
	switch {
	case c.level >= need:
		return 0
	case c.level == levelAnonymous:
		return http.StatusUnauthorized
	}
	return http.StatusForbidden
}

func allCredentials(t *testing.T, ca *testca.Identity) []credential {
	lockstep := pkix.Name{CommonName: "lockstep"}
	return []credential{
		{"none", nil, levelAnonymous},
		{"another CA", testca.New(t).Issue(t, "lockstep"), levelAnonymous},
		{"expired", ca.Sign(t, &x509.Certificate{Subject: lockstep, NotAfter: time.Now().Add(-time.Minute)}), levelAnonymous},
		{"server only", ca.Sign(t, &x509.Certificate{Subject: lockstep, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}}), levelAnonymous},
		{"nameless", ca.Issue(t, ""), levelUnlisted},
		{"named like a unit", ca.Issue(t, "OU=admin"), levelUnlisted},
		{"viewer", ca.Issue(t, "watcher", "viewer"), levelUnlisted},
		{"viewer named lockstep", ca.Issue(t, "lockstep", "Viewer"), levelUnlisted},
		{"operator", ca.Issue(t, "olga", "operator"), levelUnlisted},
		{"application", ca.Issue(t, "shop", "application"), levelClient},
		{"application named lockstep", ca.Issue(t, "lockstep", "application"), levelClient},
		{"admin", ca.Issue(t, "ann", "admin"), levelCoordinator},
		{"coordinator", ca.Issue(t, "lockstep"), levelCoordinator},
		{"coordinator by DNS name", ca.Sign(t, &x509.Certificate{DNSNames: []string{"lockstep"}}), levelCoordinator},
		{"coordinator by URI", ca.Sign(t, &x509.Certificate{URIs: []*url.URL{{Scheme: "spiffe", Host: "lockstep"}}}), levelCoordinator},
	}
}

var coordinatorNames = []string{"lockstep", "OU=admin", "spiffe://lockstep"}

// startProtected runs a service with authentication and returns its URL.
func startProtected(t *testing.T, ca *testca.Identity, args ...string) string {
	t.Helper()
	own, portFile := ca.Issue(t, "service"), filepath.Join(t.TempDir(), "port")
	exit := make(chan int, 1)
	go func() {
		defer close(exit)
		exit <- run(t.Context(), slices.Concat(args, []string{"--port-file", portFile, "--tls-cert", own.Cert, "--tls-key", own.Key, "--tls-client-ca", ca.Cert,
			"--allow-coordinator", strings.Join(coordinatorNames, ","), "--allow-client", "OU=application"}), io.Discard, io.Discard)
	}()
	t.Cleanup(func() { <-exit })
	for {
		select {
		case code := <-exit:
			t.Fatalf("%v exited with %d", args, code)
		case <-time.After(20 * time.Millisecond):
		}
		if port, err := os.ReadFile(portFile); err == nil {
			return "https://127.0.0.1:" + strings.TrimSpace(string(port))
		}
	}
}

func startGRPC(t *testing.T, server *grpc.Server) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	noError(t, err)
	done := make(chan error, 1)
	go func() { done <- server.Serve(l) }()
	t.Cleanup(func() { server.Stop(); noError(t, <-done) })
	return l.Addr().String()
}

func testWallets(t *testing.T) *wallets {
	w, err := openWallets(t.Context(), "sqlite:"+filepath.Join(t.TempDir(), "w.db"), "", noLog)
	noError(t, err)
	t.Cleanup(func() { noError(t, w.Close()) })
	return w
}

func testGuard(t *testing.T, ca *testca.Identity) *branch.Guard {
	own := ca.Issue(t, "service")
	guard, err := branch.NewGuard(branch.GuardOptions{Cert: own.Cert, Key: own.Key, CA: ca.Cert, Coordinators: coordinatorNames, Log: noLog})
	noError(t, err)
	return guard
}

// requiredLevels lists every fixed route. A route is its pattern, with ":" after the method.
var requiredLevels = map[int]string{
	levelAnonymous: "GET:/healthz",
	levelClient: `/v1/ POST:/v1/ GET:/v1/openapi.json POST:/v1/payments GET:/v1/payments GET:/v1/payments/{id} POST:/v1/payments/{id}/refunds GET:/v1/payments/{id}/refunds
		POST:/v1/payments/{id}/ask POST:/v1/reversals POST:/v1/transfers POST:/v1/orders GET:/v1/orders/{id} POST:/v1/orders/{id}/cancel
		POST:/accounts POST:/accounts/state POST:/accounts/status POST:/accounts/deposits POST:/accounts/withdrawals POST:/accounts/replays GET:/state GET:/balances GET:/merchants/{id}/days`,
	levelCoordinator: `/ /query-prepared /buyer/query-prepared /merchant/query-prepared POST:` + branch.BatchPath + ` POST:/lockstep/read POST:/lockstep/replay
		GET:/lockstep/probe GET:/lockstep/state GET:/lockstep/released GET:/lockstep/holds GET:/lockstep/check GET:/lockstep/cleaned GET:/lockstep/unposted
		GET:/lockstep/unheld GET:/lockstep/blocks GET:/lockstep/unusable GET:/lockstep/audit GET:/lockstep/definitions GET:/lockstep/definitions/all
		POST:/lockstep/health POST:/lockstep/homes POST:/lockstep/release POST:/lockstep/reopen POST:/lockstep/adopt POST:/lockstep/refuse POST:/lockstep/mend POST:/lockstep/restore
		POST:/lockstep/tries POST:/lockstep/fence POST:/lockstep/risk GET:/lockstep/policy POST:/lockstep/policy POST:/lockstep/settle POST:/lockstep/inspect POST:/lockstep/confirmable POST:/lockstep/blocks DELETE:/lockstep/blocks POST:/lockstep/repair
		POST:/lockstep/check POST:/lockstep/history POST:/lockstep/format POST:/lockstep/effects POST:/lockstep/definitions POST:/lockstep/definitions/mode POST:/lockstep/delivered ` + strings.Join(branch.RegionPaths, " "),
}

// muxPatterns returns the patterns registered in a ServeMux and in those mounted on it. net/http has no API for that.
func muxPatterns(v reflect.Value) (patterns []string) {
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		return muxPatterns(v.Elem())
	case reflect.Slice, reflect.Map:
		for _, item := range v.Seq2() {
			patterns = append(patterns, muxPatterns(item)...)
		}
	case reflect.Struct:
		if v.Type().String() == "http.pattern" {
			return []string{v.FieldByName("str").String()}
		}
		for _, field := range v.Fields() {
			if v.Type().PkgPath() == "net/http" || field.Type() == reflect.TypeFor[*http.ServeMux]() {
				patterns = append(patterns, muxPatterns(field)...)
			}
		}
	}
	slices.Sort(patterns)
	return slices.Compact(patterns)
}

// fixedRoutes returns the level of each request that the handlers' routes need, except for branches.
func fixedRoutes(t *testing.T, branches []string, handlers ...http.Handler) map[string]int {
	unlisted := slices.DeleteFunc(muxPatterns(reflect.ValueOf(handlers)), func(pattern string) bool { return slices.Contains(branches, pattern) })
	routes := map[string]int{"GET /unknown": levelCoordinator}
	for level, list := range requiredLevels {
		for route := range strings.FieldsSeq(list) {
			pattern := strings.Replace(route, ":", " ", 1)
			if at := slices.Index(unlisted, pattern); at >= 0 {
				unlisted = slices.Delete(unlisted, at, at+1)
			} else {
				t.Errorf("%s is listed but not registered", pattern)
			}
			if pattern == route {
				pattern = "POST " + route
			}
			routes[strings.ReplaceAll(pattern, "{id}", "try")] = level
		}
	}
	if len(unlisted) > 0 {
		t.Errorf("add these routes to requiredLevels: %q", unlisted)
	}
	return routes
}

func branchPaths(participants ...*branch.Participant) (paths []string) {
	for _, p := range participants {
		for _, key := range reflect.ValueOf(p).Elem().FieldByName("branches").MapKeys() {
			if address := key.String(); address == strings.ToLower(address) {
				paths = append(paths, address)
			}
		}
	}
	return paths
}

func TestEveryHTTPRouteWithEveryCredential(t *testing.T) {
	t.Parallel()
	ca, dir := testca.New(t), t.TempDir()
	single, err := open(t.Context(), settings{buyer: "sqlite:" + dir + "/b.db", merchant: "sqlite:" + dir + "/m.db", log: noLog})
	noError(t, err)
	replicated := branch.New(single.buyer, branch.Options{})
	balances, err := balance.New(t.Context(), payments.BalancesOnly(), "payments", replicated, nil, noLog)
	replicated.Close()
	noError(t, errors.Join(err, single.Close()))
	wallet := testWallets(t)
	coordinator, walletPaths := startGRPC(t, grpc.NewServer()), branchPaths(wallet.kit)
	fixed := fixedRoutes(t, branchPaths(single.buyerKit, single.sellKit, replicated, wallet.kit), single.handler(), balances.Handler(), payment.NewHandler(balances, noLog), wallet.handler())
	fixed["GET /databases"] = levelClient // Only a wallet with several databases serves it.
	for name, service := range map[string]struct {
		args, branches []string
		try            int
	}{
		"serve":             {[]string{"serve", "--db", "sqlite:" + dir, "--coordinator", coordinator, "--base-url", "https://127.0.0.1"}, branchPaths(single.buyerKit, single.sellKit), levelClient},
		"replicated":        {[]string{"serve", "--replicated", "--db", "sqlite:" + dir + "/r", "--coordinator", coordinator}, branchPaths(replicated), levelClient},
		"wallet":            {[]string{"wallet", "--db", "sqlite:" + dir + "/w1.db"}, walletPaths, levelClient},
		"two databases":     {[]string{"wallet", "--db", "sqlite:" + dir + "/s0.db", "--db", "sqlite:" + dir + "/s1.db"}, walletPaths, levelClient},
		"coordinator tries": {[]string{"serve", "--replicated", "--db", "sqlite:" + dir + "/c", "--coordinator", coordinator, "--coordinator-tries"}, branchPaths(replicated), levelCoordinator},
		"anonymous tries":   {[]string{"wallet", "--db", "sqlite:" + dir + "/w2.db", "--anonymous-tries"}, walletPaths, levelAnonymous},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			const query = "?gid=g&branch_id=01&trans_type=tcc&op="
			base, routes := startProtected(t, ca, service.args...), maps.Clone(fixed)
			for _, p := range service.branches {
				routes["POST "+p+query+path.Base(p)] = levelCoordinator
				if path.Base(p) == "try" {
					routes["POST "+p+query+"try"] = service.try
					routes["POST "+p+query+"try "+barrier.HeaderEpoch] = levelCoordinator
					routes["POST "+p+query+"try "+barrier.HeaderAccountEpoch] = levelCoordinator
				}
			}
			if name == "two databases" {
				for _, p := range append([]string{branch.BatchPath, "/accounts", "/wallet/pay/apply" + query + "apply"}, branch.RegionPaths...) {
					routes["POST "+slot.DatabasePath(1, 2)+p] = levelCoordinator
				}
			}
			for _, disguised := range []string{"/v1/payments/try" + query + "try", "/lockstep/state" + query + "try", "/wallet/pay/try" + query + "apply",
				"/wallet/pay/apply" + query + "try", "/v1/../lockstep/state", "/merchants/..%2f..%2fhealthz"} {
				routes["GET "+disguised] = levelCoordinator
			}
			for _, c := range allCredentials(t, ca) {
				transport := &http.Transport{TLSClientConfig: ca.Client(c.id)}
				for route, need := range routes {
					parts := strings.Split(route, " ")
					request, err := http.NewRequest(parts[0], base+parts[1], nil)
					noError(t, err)
					for _, header := range parts[2:] {
						request.Header.Set(header, "7")
					}
					response, err := transport.RoundTrip(request)
					noError(t, err)
					_, err = io.Copy(io.Discard, response.Body)
					noError(t, errors.Join(err, response.Body.Close()))
					if got, want := response.StatusCode, c.rejection(need); got != want && (want != 0 || got == 401 || got == 403) {
						t.Errorf("%s with credential %q: status %d, want rejection %d", route, c.name, got, want)
					}
				}
				transport.CloseIdleConnections()
			}
			t.Logf("%d routes", len(routes))
		})
	}
}

func TestEveryGRPCMethodWithEveryCredential(t *testing.T) {
	t.Parallel()
	ca := testca.New(t)
	server := testWallets(t).kit.GRPCServer(testGuard(t, ca).GRPCOptions()...)
	address := startGRPC(t, server)
	for _, c := range allCredentials(t, ca) {
		conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(credentials.NewTLS(ca.Client(c.id))))
		noError(t, err)
		for service, info := range server.GetServiceInfo() {
			for _, method := range info.Methods {
				for _, header := range []string{"other", barrier.HeaderEpoch, barrier.HeaderAccountEpoch} {
					need := levelCoordinator
					if method.Name == "Try" && header == "other" {
						need = levelAnonymous
					}
					ctx := metadata.AppendToOutgoingContext(context.Background(), "dtm-op", "try", header, "7")
					err := conn.Invoke(ctx, "/"+service+"/"+method.Name, &emptypb.Empty{}, &emptypb.Empty{})
					if got := map[codes.Code]int{codes.Unauthenticated: 401, codes.PermissionDenied: 403, codes.Unavailable: 503}[status.Code(err)]; got != c.rejection(need) {
						t.Errorf("%s/%s with header %s and credential %q: %v, want rejection %d", service, method.Name, header, c.name, err, c.rejection(need))
					}
				}
			}
		}
		noError(t, conn.Close())
	}
}
