package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/keyfiles"
	"github.com/lockstep-tx/lockstep/participants/internal/payments"
)

// publicFlags configure TLS towards merchants and channels.
type publicFlags struct {
	PublicCert string `help:"Server certificate of --public-listen." placeholder:"FILE" and:"public"`
	PublicKey  string `help:"Key of --public-cert." placeholder:"FILE" and:"public"`
}

func (f *publicFlags) validate(address string) error {
	host, _, err := net.SplitHostPort(address)
	switch {
	case address == "":
	case err != nil:
		return fmt.Errorf("--public-listen: %w", err)
	case !isLoopback(host) && f.PublicCert == "":
		return fmt.Errorf("--public-listen %s: an address off loopback requires --public-cert and --public-key", address)
	}
	return nil
}

func (f *publicFlags) listen(address string, log *slog.Logger) (l net.Listener, err error) {
	if f.PublicCert == "" {
		l, err = net.Listen("tcp", address)
	} else if pair, pairErr := keyfiles.Pair(f.PublicCert, f.PublicKey, log); pairErr != nil {
		return nil, fmt.Errorf("--public-cert: %w", pairErr)
	} else {
		l, err = tls.Listen("tcp", address, &tls.Config{
			MinVersion: tls.VersionTLS12, GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return pair.Get(), nil },
		})
	}
	if err != nil {
		return nil, fmt.Errorf("--public-listen: %w", err)
	}
	return l, nil
}

// servers are the listeners of gateway or payments.
type servers struct {
	service *payments.Service
	log     *slog.Logger
	public  *http.Server
	private []*http.Server
	// addresses are for the log. failed has the first reason to stop.
	addresses []any
	failed    chan error
}

func newServers(service *payments.Service, log *slog.Logger) *servers {
	public := &http.Server{Handler: service.PublicHandler(), ReadTimeout: 30 * time.Second, ReadHeaderTimeout: 10 * time.Second, IdleTimeout: 2 * time.Minute}
	return &servers{service: service, log: log, public: public, failed: make(chan error, 1)}
}

func (s *servers) fail(err error) {
	select {
	case s.failed <- err:
	default:
	}
}

// startPublic does nothing without an address.
func (s *servers) startPublic(flags *publicFlags, address, portFile string) error {
	if address == "" {
		return nil
	}
	l, err := flags.listen(address, s.log)
	if err != nil {
		return err
	}
	go func() { s.fail(s.public.Serve(l)) }()
	s.addresses = append(s.addresses, "public", l.Addr().String())
	return writePort(portFile, l)
}

func (s *servers) startPrivate(flags *listenerFlags, flag, address, portFile string, handler http.Handler, apiPaths []string) error {
	l, err := net.Listen("tcp", address)
	if err != nil {
		return fmt.Errorf("%s: %w", flag, err)
	}
	server, ended := flags.startFor(l, handler, apiPaths)
	go func() { s.fail(<-ended) }()
	s.private = append(s.private, server)
	s.addresses = append([]any{strings.Replace(flag[2:], "listen", "addr", 1), l.Addr().String()}, s.addresses...)
	return writePort(portFile, l)
}

// wait runs the background work until ctx ends. It stops the private listeners last, because requests in progress commit through them.
func (s *servers) wait(ctx context.Context, drainLimit time.Duration) (err error) {
	stopWorker := runInBackground(ctx, s.service.Run)
	s.log.Info("serving", s.addresses...)
	select {
	case err = <-s.failed:
	case <-ctx.Done():
	}
	stopWorker()
	drain, cancel := context.WithTimeout(context.WithoutCancel(ctx), drainLimit)
	defer cancel()
	cutOff := s.public.Shutdown(drain)
	if cutOff == nil {
		s.service.Wait(drain)
	}
	for _, server := range slices.Backward(s.private) {
		cutOff = errors.Join(cutOff, server.Shutdown(drain))
	}
	if cutOff != nil || drain.Err() != nil {
		s.log.Warn("calls were still in progress after --drain-limit; another process will continue their payments")
	}
	return err
}

func (s *servers) close() error {
	err := s.public.Close()
	for _, server := range s.private {
		err = errors.Join(err, server.Close())
	}
	return err
}

func writePort(file string, l net.Listener) error {
	if file == "" {
		return nil
	}
	return writeFile(file, strconv.Itoa(l.Addr().(*net.TCPAddr).Port)+"\n")
}
