package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"strconv"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/internal/channel/channels"
	"github.com/lockstep-tx/lockstep/participants/internal/gateway"
	"github.com/lockstep-tx/lockstep/participants/internal/gateway/signing"
	"github.com/lockstep-tx/lockstep/participants/internal/keyfiles"
)

type gatewayCmd struct {
	DB             string        `help:"This region's database: postgres://USER:PASSWORD@HOST:PORT/NAME, mysql://…, or sqlite:FILE." name:"db" required:"" env:"LOCKSTEP_PARTICIPANTS_DB"`
	Coordinator    string        `help:"gRPC address of a coordinator in this region." required:""`
	Channels       string        `help:"File with the channel accounts and their keys." required:"" placeholder:"FILE"`
	SigningKey     string        `help:"Ed25519 private key in PEM that signs notifications. Use the same key in every region." required:"" placeholder:"FILE"`
	Listen         string        `help:"Address for coordinators and operators. An address off loopback requires --tls-cert." default:"127.0.0.1:0"`
	PublicListen   string        `help:"Address for merchants and channel callbacks. An address off loopback requires --public-cert." required:"" placeholder:"ADDRESS"`
	PublicCert     string        `help:"Server certificate of --public-listen." placeholder:"FILE" and:"public"`
	PublicKey      string        `help:"Key of --public-cert." placeholder:"FILE" and:"public"`
	Participant    string        `help:"The name under which the gateway is registered. It must never change." default:"gateway"`
	Schema         string        `help:"Schema of the barrier's tables. Participants that share a MySQL or MariaDB server need one each." name:"barrier-schema" placeholder:"NAME"`
	Clean          []string      `help:"Admin URLs of all the region's coordinators. Enables hourly deletion of expired barrier rows." placeholder:"URL"`
	PortFile       string        `help:"Write the port of --listen to this file once it is served." type:"path"`
	PublicPortFile string        `help:"Write the port of --public-listen to this file." type:"path"`
	DrainLimit     time.Duration `help:"How long to wait for calls in progress after SIGTERM." default:"10s"`

	Listener listenerFlags    `embed:""`
	Upstream coordinatorFlags `embed:""`
}

// Validate requires TLS off loopback.
func (c *gatewayCmd) Validate() error {
	host, _, err := net.SplitHostPort(c.PublicListen)
	switch {
	case c.PublicListen == "": // The parser reports the missing flags.
		return nil
	case err != nil:
		return fmt.Errorf("--public-listen: %w", err)
	case !isLoopback(host) && c.PublicCert == "":
		return fmt.Errorf("--public-listen %s: an address off loopback requires --public-cert and --public-key", c.PublicListen)
	case c.Listener.AnonymousTries:
		return errors.New("--anonymous-tries does not apply: only coordinators send the gateway's tries")
	case !participantName.MatchString(c.Participant):
		return fmt.Errorf("--participant %q must be 1 to 32 lower-case letters, digits and hyphens", c.Participant)
	}
	return errors.Join(c.Listener.validate(c.Listen), c.Upstream.validate(c.Coordinator, c.Clean))
}

// Run serves until ctx ends.
func (c *gatewayCmd) Run(ctx context.Context, log *slog.Logger) (err error) {
	if err := errors.Join(c.Listener.load(log), c.Upstream.load(log)); err != nil {
		return err
	}
	key, err := keyfiles.Parsed(c.SigningKey, log, signing.ParsePrivateKey)
	if err != nil {
		return fmt.Errorf("--signing-key: %w", err)
	}
	set, err := channels.Load(c.Channels)
	if err != nil {
		return fmt.Errorf("--channels: %w", err)
	}
	defer func() { err = errors.Join(err, set.Close()) }()
	if err := checkFormats(ctx, c.Schema, c.DB); err != nil {
		return err
	}
	b, _, err := database(ctx, c.DB, barrier.Options{Schema: c.Schema})
	if err != nil {
		return err
	}
	kit := branch.New(b, branch.Options{Log: log})
	defer func() { kit.Close(); err = errors.Join(err, b.DB().Close()) }()
	coordinator, err := c.Upstream.dial(c.Coordinator)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, coordinator.Close()) }()
	service, err := gateway.New(ctx, gateway.Config{Name: c.Participant, Participant: kit, Coordinator: coordinator, Channels: set.Channels, SigningKey: key.Get, Log: log})
	if err != nil {
		return err
	}
	defer runInBackground(ctx, func(ctx context.Context) { cleanBarriers(ctx, &c.Upstream, c.Clean, log, b) })()
	return c.serve(ctx, service, log)
}

// serve stops the private listener last, because requests in progress commit through it.
func (c *gatewayCmd) serve(ctx context.Context, service *gateway.Service, log *slog.Logger) (err error) {
	private, err := net.Listen("tcp", c.Listen)
	if err != nil {
		return fmt.Errorf("--listen: %w", err)
	}
	public, err := c.listenPublic(log)
	if err != nil {
		return errors.Join(err, private.Close())
	}
	privateServer, privateEnded := c.Listener.startFor(private, service.Handler(), gateway.OperatorPaths)
	publicServer := &http.Server{Handler: service.PublicHandler(), ReadTimeout: 30 * time.Second, ReadHeaderTimeout: 10 * time.Second, IdleTimeout: 2 * time.Minute}
	publicEnded := make(chan error, 1)
	go func() { publicEnded <- publicServer.Serve(public) }()
	stopWorker := runInBackground(ctx, service.Run)
	if err = errors.Join(writePort(c.PublicPortFile, public), writePort(c.PortFile, private)); err == nil {
		log.Info("serving", "addr", private.Addr().String(), "public", public.Addr().String())
		select {
		case err = <-privateEnded:
		case err = <-publicEnded:
		case <-ctx.Done():
		}
	}
	stopWorker()
	drain, cancel := context.WithTimeout(context.WithoutCancel(ctx), c.DrainLimit)
	defer cancel()
	if publicServer.Shutdown(drain) == nil {
		service.Wait(drain)
	}
	if privateServer.Shutdown(drain) != nil || drain.Err() != nil {
		log.Warn("calls were still in progress after --drain-limit; another process will continue their payments")
	}
	return errors.Join(err, publicServer.Close(), privateServer.Close())
}

func writePort(file string, l net.Listener) error {
	if file == "" {
		return nil
	}
	return writeFile(file, strconv.Itoa(l.Addr().(*net.TCPAddr).Port)+"\n")
}

func (c *gatewayCmd) listenPublic(log *slog.Logger) (l net.Listener, err error) {
	if c.PublicCert == "" {
		l, err = net.Listen("tcp", c.PublicListen)
	} else if pair, pairErr := keyfiles.Pair(c.PublicCert, c.PublicKey, log); pairErr != nil {
		return nil, fmt.Errorf("--public-cert: %w", pairErr)
	} else {
		l, err = tls.Listen("tcp", c.PublicListen, &tls.Config{
			MinVersion: tls.VersionTLS12, GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return pair.Get(), nil },
		})
	}
	if err != nil {
		return nil, fmt.Errorf("--public-listen: %w", err)
	}
	return l, nil
}
