package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/sidecar"
)

type sidecarCmd struct {
	Config       string     `help:"YAML file with your table, its columns and your branches. See docs/sidecar.md." required:"" placeholder:"FILE"`
	DB           string     `name:"db" help:"This region's database: postgres://USER:PASSWORD@HOST:PORT/NAME, mysql://…, or sqlite:FILE." required:"" env:"LOCKSTEP_PARTICIPANTS_DB"`
	DBFile       dbFileFlag `embed:""`
	Listen       string     `help:"Address to listen on. An address off loopback requires --tls-cert." default:"127.0.0.1:0"`
	App          string     `help:"Where your application serves plans: unix:PATH, or an http:// URL on loopback. Overrides the key app in --config." placeholder:"ADDRESS"`
	Coordinator  string     `help:"gRPC address of a coordinator in this region. It is needed to allocate ids, to edit and close accounts, and to read those of other regions."`
	Participant  string     `help:"The name under which the sidecar is registered. Defaults to the file's key name or table."`
	CreateTables bool       `help:"Create the file's tables if they are missing."`

	Schema        string        `name:"barrier-schema" help:"Schema of the barrier's tables. Regions that share a MySQL or MariaDB server need one each." placeholder:"NAME"`
	DBConnections int           `name:"db-connections" help:"Maximum connections from this process to a PostgreSQL or MySQL database." default:"32"`
	Clean         []string      `help:"Admin URLs of all the region's coordinators. Enables hourly deletion of expired barrier rows." placeholder:"URL"`
	Monitors      []string      `name:"allow-monitor" help:"Certificates that may read /metrics and nothing else, named as in --allow-coordinator." placeholder:"NAME"`
	PortFile      string        `help:"Write the listening port to this file once it is served." type:"path"`
	ShutdownDelay time.Duration `help:"How long to keep serving after SIGTERM, while /readyz fails." default:"0s"`
	DrainLimit    time.Duration `help:"How long to wait for calls in progress after --shutdown-delay." default:"10s"`

	CheckEveryPosting bool `help:"Check every posting for rows that were deleted by SQL, also at accounts with a long or compacted history. Their confirms may wait for a read of it; see docs/reference/replicated-sdk.md. Set it in every region."`

	Listener listenerFlags    `embed:""`
	Upstream coordinatorFlags `embed:""`
}

// sidecarConnectionsMin is the smallest pool that is tested.
const sidecarConnectionsMin = dbConnectionsMin / 2

// Validate requires authentication off loopback.
func (c *sidecarCmd) Validate() error {
	if c.DBConnections < sidecarConnectionsMin {
		return fmt.Errorf("--db-connections must be at least %d", sidecarConnectionsMin)
	}
	if len(c.Monitors) > 0 && c.Listener.Cert == "" {
		return errors.New("--allow-monitor requires --tls-cert")
	}
	return errors.Join(c.Listener.validate(c.Listen), c.Upstream.validate(c.Coordinator, c.Clean))
}

// Run serves until ctx ends.
func (c *sidecarCmd) Run(signalled context.Context, log *slog.Logger) (err error) {
	c.Listener.monitors, c.Listener.openReadiness = c.Monitors, true
	if err := errors.Join(c.Listener.load(log), c.Upstream.load(log)); err != nil {
		return err
	}
	tuneCollector()
	ctx, stop := delayShutdown(signalled, c.ShutdownDelay, log)
	defer stop()
	set := &assembly{upstream: &c.Upstream, clean: c.Clean, connections: c.DBConnections, log: log}
	defer func() { err = errors.Join(err, set.close()) }()
	service, err := c.open(ctx, set)
	if err != nil {
		return err
	}
	set.run(ctx, service.Run)
	l, err := net.Listen("tcp", c.Listen)
	if err != nil {
		return fmt.Errorf("--listen: %w", err)
	}
	server, ended := c.Listener.startFor(l, unreadyAfter(signalled, service.Handler()), sidecar.APIPaths)
	if err := writePort(c.PortFile, l); err != nil {
		return errors.Join(err, server.Close())
	}
	log.Info("serving", "addr", l.Addr().String())
	select {
	case err := <-ended:
		return err
	case <-ctx.Done():
	}
	drain, cancel := context.WithTimeout(context.WithoutCancel(ctx), c.DrainLimit)
	defer cancel()
	if err := server.Shutdown(drain); err != nil {
		return errors.Join(errors.New("calls were still in progress after --drain-limit; their coordinators will repeat them"), server.Close())
	}
	return nil
}

func (c *sidecarCmd) open(ctx context.Context, set *assembly) (*sidecar.Sidecar, error) {
	config, err := sidecar.Load(c.Config)
	if err != nil {
		return nil, fmt.Errorf("--config: %w", err)
	}
	options := sidecar.Options{Name: cmp.Or(c.Participant, config.StoredName()), App: c.App, CreateTables: c.CreateTables, CheckEveryPosting: c.CheckEveryPosting, Log: set.log}
	if c.Coordinator != "" {
		if err := set.dial(c.Coordinator); err != nil {
			return nil, fmt.Errorf("--coordinator: %w", err)
		}
		options.Coordinator = set.coordinator
	}
	kit, err := set.openParticipant(ctx, c.DB, c.Schema)
	if err != nil {
		return nil, err
	}
	service, err := sidecar.Open(ctx, config, kit, options)
	if err == nil && len(c.Clean) > 0 {
		set.cleanBarrier(ctx, kit.Barrier())
	}
	return service, err
}
