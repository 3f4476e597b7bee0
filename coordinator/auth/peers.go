package auth

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"net/url"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/lockstep-tx/lockstep/coordinator/internal/dial"
)

// nameOf returns a certificate's CommonName, or else its first URI, or else its first DNS name.
// Unrelated certificates often list localhost, so any other DNS name is preferred.
func nameOf(cert *x509.Certificate) string {
	switch {
	case cert.Subject.CommonName != "":
		return cert.Subject.CommonName
	case len(cert.URIs) > 0:
		return cert.URIs[0].String()
	case len(cert.DNSNames) > 0:
		return cert.DNSNames[max(0, slices.IndexFunc(cert.DNSNames, func(name string) bool { return name != "localhost" }))]
	}
	return ""
}

func hasName(cert *x509.Certificate, name string) bool {
	return cert.Subject.CommonName == name || slices.Contains(cert.DNSNames, name) ||
		slices.ContainsFunc(cert.URIs, func(u *url.URL) bool { return u.String() == name })
}

// SetPeerName makes every certificate that lists name a coordinator's. Call it before using c. An empty name selects the default.
func (c *Certificates) SetPeerName(name string) error {
	if cert, _ := c.current(); name != "" && !hasName(cert.Leaf, name) {
		return fmt.Errorf("tls-peer-name: %q is not the CommonName, a URI or a DNS name of %s", name, c.certFile)
	}
	c.peerName = name
	return nil
}

func (c *Certificates) isPeer(cert *x509.Certificate) bool {
	if c.peerName != "" {
		return hasName(cert, c.peerName)
	}
	return nameOf(cert) != "" && nameOf(cert) == c.Name()
}

// Peer returns the mutual TLS configuration for calls to other coordinators. Each handshake uses the current CA bundle.
// The server's certificate must have the coordinators' shared name or the DNS name that was dialled.
func (c *Certificates) Peer() *tls.Config { return c.peerAt("") }

// DialPeer connects like Peer, and also accepts a certificate for the IP address that was dialled.
func (c *Certificates) DialPeer(ctx context.Context, network, address string) (net.Conn, error) {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	return dial.Dialer{Timeout: 10 * time.Second}.DialTLS(ctx, network, address, c.peerAt(host))
}

func (c *Certificates) peerAt(host string) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS12,
		// VerifyConnection replaces the built-in check, which cannot reload its CA bundle.
		InsecureSkipVerify: true,
		VerifyConnection: func(state tls.ConnectionState) error {
			return c.verifyPeer(state.PeerCertificates, cmp.Or(host, state.ServerName))
		},
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			cert, _ := c.current()
			return cert, nil
		},
	}
}

func (c *Certificates) verifyPeer(chain []*x509.Certificate, host string) error {
	_, roots := c.current()
	options := x509.VerifyOptions{Roots: roots, Intermediates: x509.NewCertPool()}
	leaf := chain[0] // crypto/tls refuses a server without a certificate
	for _, cert := range chain[1:] {
		options.Intermediates.AddCert(cert)
	}
	if _, err := leaf.Verify(options); err != nil {
		return err
	}
	if c.isPeer(leaf) || host != "" && leaf.VerifyHostname(host) == nil {
		return nil
	}
	return fmt.Errorf("the server's certificate is named %q, but coordinators are named %q; see --tls-peer-name", nameOf(leaf), c.Name())
}

// PeerOnly admits only callers with a verified certificate of the given name.
// An empty name admits every caller on a plain connection, and no caller under TLS.
func (g *Guard) PeerOnly(ctx context.Context, method, name string) error {
	return g.admitPeer(ctx, method, name, func(cert *x509.Certificate) bool { return name != "" && nameOf(cert) == name })
}

// PeersOf is PeerOnly for the current name of own, which is nil without TLS.
func (g *Guard) PeersOf(ctx context.Context, method string, own *Certificates) error {
	if own == nil {
		return g.PeerOnly(ctx, method, "")
	}
	return g.admitPeer(ctx, method, own.Name(), own.isPeer)
}

func (g *Guard) admitPeer(ctx context.Context, method, name string, isPeer func(*x509.Certificate) bool) error {
	var info credentials.TLSInfo
	id, remote, secure := Identity{}, "", false
	if p, ok := peer.FromContext(ctx); ok {
		remote = p.Addr.String()
		info, secure = p.AuthInfo.(credentials.TLSInfo)
	}
	if !secure && name == "" {
		return nil
	}
	if chains := info.State.VerifiedChains; len(chains) > 0 {
		if isPeer(chains[0][0]) {
			return nil
		}
		id = Identity{Name: nameOf(chains[0][0]), How: "certificate"}
	}
	err := fmt.Errorf("only coordinators may call this: a certificate named %q is needed", name)
	g.refused(method, id, remote, err)
	return status.Error(codes.PermissionDenied, err.Error())
}
