package main

import (
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"time"

	"github.com/lockstep-tx/lockstep/participants/branch"
)

// apiPaths are the routes of the reference services that applications call.
var apiPaths = []string{"/v1", "/accounts", "/merchants", "/state", "/balances", "/databases"}

// listenerFlags configure TLS and authentication of a service's callers.
type listenerFlags struct {
	Cert             string   `name:"tls-cert" help:"Server certificate. Turns on HTTPS and authentication. Certificates, keys and CAs are reloaded when their files change." placeholder:"FILE"`
	Key              string   `name:"tls-key" help:"Key of --tls-cert." placeholder:"FILE"`
	CA               string   `name:"tls-client-ca" help:"CAs that sign the callers' certificates." placeholder:"FILE"`
	Coordinators     []string `name:"allow-coordinator" help:"Certificates of the coordinators and of the operators' CLI: a CommonName, DNS name, URI or OU=UNIT." placeholder:"NAME"`
	Clients          []string `name:"allow-client" help:"Certificates that may call the whole API and send tries, named as in --allow-coordinator." placeholder:"NAME"`
	AnonymousTries   bool     `help:"Accept tries without a certificate. Any caller can then place holds."`
	CoordinatorTries bool     `help:"Accept tries only from coordinators. Set it unless your clients send their own tries. With TLS, payments always does this."`

	// These are the branch.GuardOptions that only payments sets.
	monitors      []string
	openReadiness bool
	admit         func(*http.Request, *x509.Certificate) (*http.Request, error)
	guard         *branch.Guard
}

func (f *listenerFlags) validate(listen string) error {
	host, _, err := net.SplitHostPort(listen)
	switch {
	case err != nil:
		return fmt.Errorf("--listen: %w", err)
	case f.AnonymousTries && f.CoordinatorTries:
		return errors.New("--anonymous-tries and --coordinator-tries exclude each other")
	case f.Cert != "" && f.Key != "" && f.CA != "" && len(f.Coordinators) > 0:
	case f.Cert+f.Key+f.CA != "" || len(f.Coordinators)+len(f.Clients) > 0 || f.AnonymousTries || f.CoordinatorTries:
		return errors.New("authentication requires all of --tls-cert, --tls-key, --tls-client-ca and --allow-coordinator")
	case !isLoopback(host):
		return fmt.Errorf("--listen %s: an address off loopback requires --tls-cert, --tls-key, --tls-client-ca and --allow-coordinator", listen)
	}
	return nil
}

func isLoopback(host string) bool { return host == "localhost" || net.ParseIP(host).IsLoopback() }

// load reads the files. Call it before start.
func (f *listenerFlags) load(log *slog.Logger) (err error) {
	if f.Cert == "" {
		log.Warn("authentication is off, so any local process can move money; see --tls-cert")
		return nil
	}
	if !f.CoordinatorTries {
		log.Warn("clients of any tenant can place holds by sending tries directly; set --coordinator-tries unless they must")
	}
	f.guard, err = branch.NewGuard(branch.GuardOptions{
		Cert: f.Cert, Key: f.Key, CA: f.CA, Coordinators: f.Coordinators, Clients: f.Clients, AuthenticateTries: !f.AnonymousTries, CoordinatorTries: f.CoordinatorTries,
		Monitors: f.monitors, OpenReadiness: f.openReadiness, Admit: f.admit, Log: log,
	})
	return err
}

// start serves in the background. The channel receives the error that ended the server.
func (f *listenerFlags) start(l net.Listener, handler http.Handler) (*http.Server, <-chan error) {
	return f.startFor(l, handler, apiPaths)
}

// startFor is start for a service whose clients call other paths.
func (f *listenerFlags) startFor(l net.Listener, handler http.Handler, apiPaths []string) (*http.Server, <-chan error) {
	ended := make(chan error, 1)
	if f.Cert == "" {
		server := &http.Server{Handler: handler, ReadHeaderTimeout: 10 * time.Second, IdleTimeout: 2 * time.Minute}
		go func() { ended <- server.Serve(l) }()
		return server, ended
	}
	server := f.guard.Server("", handler, apiPaths...)
	go func() { ended <- server.ServeTLS(l, "", "") }()
	return server, ended
}
