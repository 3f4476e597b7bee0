package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/payments"
)

type gatewayCmd struct {
	DB             string        `help:"This region's database: postgres://USER:PASSWORD@HOST:PORT/NAME, mysql://…, or sqlite:FILE." name:"db" required:"" env:"LOCKSTEP_PARTICIPANTS_DB"`
	DBFile         dbFileFlag    `embed:""`
	Coordinator    string        `help:"gRPC address of a coordinator in this region." required:""`
	Channels       string        `help:"File with the channel accounts and their keys." required:"" placeholder:"FILE"`
	SigningKey     string        `help:"Ed25519 private key in PEM that signs notifications. Use the same key in every region." required:"" placeholder:"FILE"`
	Listen         string        `help:"Address for coordinators and operators. An address off loopback requires --tls-cert." default:"127.0.0.1:0"`
	PublicListen   string        `help:"Address for merchants and channel callbacks. An address off loopback requires --public-cert." required:"" placeholder:"ADDRESS"`
	Participant    string        `help:"The name under which the gateway is registered. It must never change." default:"gateway"`
	Schema         string        `help:"Schema of the barrier's tables. Participants that share a MySQL or MariaDB server need one each." name:"barrier-schema" placeholder:"NAME"`
	Clean          []string      `help:"Admin URLs of all the region's coordinators. Enables hourly deletion of expired barrier rows." placeholder:"URL"`
	PortFile       string        `help:"Write the port of --listen to this file once it is served." type:"path"`
	PublicPortFile string        `help:"Write the port of --public-listen to this file." type:"path"`
	DrainLimit     time.Duration `help:"How long to wait for calls in progress after SIGTERM." default:"10s"`

	Public   publicFlags      `embed:""`
	Listener listenerFlags    `embed:""`
	Rights   rightsFlags      `embed:""`
	Upstream coordinatorFlags `embed:""`
	Copy     copyFlags        `embed:""`
}

// Validate requires TLS off loopback.
func (c *gatewayCmd) Validate() error {
	switch {
	case c.PublicListen == "": // The parser reports the missing flags.
		return nil
	case c.Channels == "" || c.SigningKey == "":
		return errors.New("--channels and --signing-key are required")
	case c.Listener.AnonymousTries:
		return errors.New("--anonymous-tries does not apply: only coordinators send the gateway's tries")
	}
	return errors.Join(c.Public.validate(c.PublicListen), checkName("--participant", c.Participant), c.Listener.validate(c.Listen), c.Upstream.validate(c.Coordinator, c.Clean), c.Copy.validate(),
		c.Rights.validate(&c.Listener))
}

func checkName(flag, name string) error {
	if !participantName.MatchString(name) {
		return fmt.Errorf("%s %q must be 1 to 32 lower-case letters, digits and hyphens", flag, name)
	}
	return nil
}

// Run serves until ctx ends.
func (c *gatewayCmd) Run(ctx context.Context, log *slog.Logger) (err error) {
	if err := errors.Join(c.Rights.load(&c.Listener, log), c.Upstream.load(log)); err != nil {
		return err
	}
	set := &assembly{upstream: &c.Upstream, clean: c.Clean, log: log}
	defer func() { err = errors.Join(err, set.close()) }()
	config, err := set.gatewayConfig(c.Participant, c.Channels, c.SigningKey)
	if err := errors.Join(err, set.dial(c.Coordinator)); err != nil {
		return err
	}
	kit, err := set.openGateway(ctx, c.DB, c.Schema)
	if err != nil {
		return explainJoined(err)
	}
	config.Coordinator = set.coordinator.MergeReads(config.Name)
	config.CopyMayCall = c.Copy.MayCall
	service, err := payments.OpenGatewayOnly(ctx, config, kit)
	if err != nil {
		return explainJoined(err)
	}
	all := newServers(service, log)
	set.onClose(all.close)
	if err := all.startPublic(&c.Public, c.PublicListen, c.PublicPortFile); err != nil {
		return err
	}
	if err := all.startPrivate(&c.Listener, "--listen", c.Listen, c.PortFile, service.Handler(), payments.OperatorPaths); err != nil {
		return err
	}
	return all.wait(ctx, c.DrainLimit)
}
