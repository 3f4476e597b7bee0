package branch

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/testca"
)

func TestAGuardReportsThatItRefusesEveryClient(t *testing.T) {
	ca := testca.New(t)
	own := ca.Issue(t, "service")
	guard, err := NewGuard(GuardOptions{Cert: own.Cert, Key: own.Key, CA: ca.Cert, Coordinators: []string{"lockstep"}, Clients: []string{"shop"}, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	var problem error
	server := guard.Server("", http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { problem = checkClientsAdmitted(r.Context()) }), "/pay")
	post := func(id *testca.Identity, path string) {
		leaf, err := x509.ParseCertificate(id.Pair.Certificate[0])
		if err != nil {
			t.Fatal(err)
		}
		r := httptest.NewRequest(http.MethodPost, path, nil)
		r.TLS = &tls.ConnectionState{PeerCertificates: []*x509.Certificate{leaf}}
		server.Handler.ServeHTTP(httptest.NewRecorder(), r)
	}
	for _, c := range []struct {
		client *testca.Identity
		want   string
	}{
		{testca.New(t).Issue(t, "stranger"), "<nil>"},
		{ca.Issue(t, "unlisted"), "CN=unlisted"},
		{ca.Sign(t, &x509.Certificate{DNSNames: []string{"shop"}, NotAfter: time.Now().Add(-time.Minute)}), "expired"},
		{ca.Issue(t, "shop"), "<nil>"},
	} {
		for range refusalsInARow {
			post(c.client, "/pay")
		}
		post(ca.Issue(t, "lockstep"), healthPath)
		if !strings.Contains(fmt.Sprint(problem), c.want) {
			t.Errorf("got %v, want %s", problem, c.want)
		}
	}
}
