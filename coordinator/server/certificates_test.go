package server

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/lockstep-tx/lockstep/coordinator/auth"
	"github.com/lockstep-tx/lockstep/coordinator/peer/peerpb"
)

// withoutCommonName issues a certificate that has only the given DNS, URI or IP names.
func (a *authority) withoutCommonName(names ...string) tls.Certificate {
	c := &x509.Certificate{NotAfter: time.Now().Add(time.Hour), ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}}
	for _, name := range names {
		if ip := net.ParseIP(name); ip != nil {
			c.IPAddresses = append(c.IPAddresses, ip)
		} else if u, err := url.Parse(name); err == nil && u.Scheme != "" {
			c.URIs = append(c.URIs, u)
		} else {
			c.DNSNames = append(c.DNSNames, name)
		}
	}
	return a.issue(c).Pair
}

func (p *process) connect(c *tls.Config) *grpc.ClientConn {
	conn, err := grpc.NewClient(p.addr.GRPC, grpc.WithTransportCredentials(credentials.NewTLS(c)))
	if err != nil {
		p.t.Fatal(err)
	}
	p.t.Cleanup(func() { _ = conn.Close() })
	return conn
}

func (p *process) callPeer(c *tls.Config) error {
	_, err := peerpb.NewPeerClient(p.connect(c)).ListLive(p.t.Context(), &peerpb.ListRequest{Limit: 1, Slot: -1})
	return err
}

func TestPeerServiceRequiresTheCoordinatorsName(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ own, peer, flags []string }{
		"DNS":         {own: []string{"localhost", "lockstep.test"}, peer: []string{"lockstep.test"}},
		"URI":         {own: []string{"spiffe://test/lockstep"}, peer: []string{"spiffe://test/lockstep"}},
		"shared name": {[]string{"pod-0.test", "lockstep.test"}, []string{"pod-1.test", "lockstep.test"}, []string{"--tls-peer-name=lockstep.test"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ca, dir := newAuthority(t, "CA"), t.TempDir()
			cert, key := ca.write(dir, "server", ca.withoutCommonName(append(c.own, "127.0.0.1")...))
			p := serve(t, append(c.flags, "--tls-cert", cert, "--tls-key", key, "--tls-client-ca", ca.writeCA(dir, "ca"))...)
			for caller, client := range map[string]*tls.Config{
				"no certificate": ca.client(),
				"no name":        ca.client(ca.withoutCommonName("127.0.0.1")),
				"another name":   ca.client(ca.withoutCommonName("localhost", "shop.test")),
			} {
				if err := p.callPeer(client); status.Code(err) != codes.PermissionDenied {
					t.Errorf("%s: got %v, want PermissionDenied", caller, err)
				}
			}
			if err := p.callPeer(ca.client(ca.withoutCommonName(c.peer...))); err != nil {
				t.Errorf("a coordinator was refused: %v", err)
			}
			got, err := healthpb.NewHealthClient(p.connect(ca.client())).Check(t.Context(), &healthpb.HealthCheckRequest{})
			if got.GetStatus() != healthpb.HealthCheckResponse_SERVING {
				t.Errorf("gRPC health without credentials: %v, %v", got, err)
			}
			if code, _, _ := ask(t, web(t, ca.client()), "GET", "https://"+p.addr.Admin+"/region/ready", "", ""); code == http.StatusUnauthorized {
				t.Error("/region/ready requires credentials")
			}
		})
	}
}

func TestNamelessCertificateHasNoPeers(t *testing.T) {
	t.Parallel()
	ca, dir := newAuthority(t, "CA"), t.TempDir()
	cert, key := ca.write(dir, "server", ca.withoutCommonName("127.0.0.1"))
	if _, err := auth.LoadCertificates(cert, key, ca.writeCA(dir, "ca"), discard()); err == nil {
		t.Error("a certificate without a name was accepted for mutual TLS")
	}
	if err := serve(t, "--tls-cert", cert, "--tls-key", key).callPeer(ca.client()); status.Code(err) != codes.PermissionDenied {
		t.Errorf("got %v, want PermissionDenied", err)
	}
}

func TestPeersFollowCARotation(t *testing.T) {
	t.Parallel()
	old, next, dir := newAuthority(t, "old"), newAuthority(t, "next"), t.TempDir()
	var both string
	for _, ca := range []*authority{old, next} {
		pem, err := os.ReadFile(ca.writeCA(dir, "bundle"))
		if err != nil {
			t.Fatal(err)
		}
		both += string(pem)
	}
	bundle := filepath.Join(dir, "bundle.pem")
	cert, key := next.write(dir, "server", next.withoutCommonName("lockstep.test")) // dialled by IP address
	p := serve(t, "--tls-cert", cert, "--tls-key", key, "--tls-client-ca", bundle)
	peerNamed := func(name, bundle string) *tls.Config {
		cert, key := old.write(t.TempDir(), "peer", old.withoutCommonName(name))
		own, err := auth.LoadCertificates(cert, key, bundle, discard())
		if err != nil {
			t.Fatal(err)
		}
		return own.Peer()
	}
	peerBundle := old.writeCA(dir, "peer-bundle")
	client := peerNamed("lockstep.test", peerBundle)
	if err := p.callPeer(client); !strings.Contains(fmt.Sprint(err), "unknown authority") {
		t.Fatalf("before the rotation: %v", err)
	}
	put(t, bundle, both)
	put(t, peerBundle, both)
	eventually(t, "both sides trust both CAs", func() bool { return p.callPeer(client) == nil })
	if err := p.callPeer(peerNamed("other.test", bundle)); !strings.Contains(fmt.Sprint(err), "server's certificate is named") {
		t.Errorf("a server with another name: %v", err)
	}
}
