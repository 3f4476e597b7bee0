package main

import (
	"context"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/internal/testca"
)

func TestProbesAndMonitorsGetNothingElse(t *testing.T) {
	t.Parallel()
	ca := testca.New(t)
	own, client := ca.Issue(t, "payments"), ca.Issue(t, "checkout")
	flags := listenerFlags{Cert: own.Cert, Key: own.Key, CA: ca.Cert, Coordinators: []string{"lockstep"}, Clients: []string{"checkout"}, monitors: []string{"OU=viewer"}, openReadiness: true}
	noError(t, flags.load(slog.New(slog.DiscardHandler)))
	l, err := net.Listen("tcp", "127.0.0.1:0")
	noError(t, err)
	signalled, signal := context.WithCancel(t.Context())
	server, _ := flags.startFor(l, unreadyAfter(signalled, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, "details", http.StatusOK)
	})), []string{"/readyz", "/state"})
	defer func() { noError(t, server.Close()) }()
	want := func(id *testca.Identity, path string, status int, body string) {
		t.Helper()
		response, err := (&http.Client{Transport: &http.Transport{TLSClientConfig: ca.Client(id)}}).Get("https://" + l.Addr().String() + path)
		noError(t, err)
		got, err := io.ReadAll(response.Body)
		noError(t, err)
		noError(t, response.Body.Close())
		if response.StatusCode != status || status != http.StatusUnauthorized && status != http.StatusForbidden && strings.TrimSpace(string(got)) != body {
			t.Errorf("%s: got %s %q, want %d %q", path, response.Status, got, status, body)
		}
	}
	want(nil, "/readyz", 200, "")
	want(client, "/readyz", 200, "details")
	for _, path := range []string{"/state", "/readyz/../state", "/readyz?op=confirm&gid=g"} {
		want(nil, path, 401, "")
	}
	monitor := ca.Issue(t, "prometheus", "viewer")
	want(monitor, "/metrics", 200, "details")
	want(monitor, "/state", 403, "")
	want(nil, "/metrics", 401, "")
	want(testca.New(t).Issue(t, "stranger", "viewer"), "/metrics", 401, "")
	signal()
	want(nil, "/readyz", 503, "")
	want(client, "/state", 200, "details")
}
