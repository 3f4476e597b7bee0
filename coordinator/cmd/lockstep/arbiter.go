package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"time"

	"github.com/lockstep-tx/lockstep/region/arbiter"
)

// arbiterCmd runs one member of the arbiter.
type arbiterCmd struct {
	Name    string   `help:"Name of this member." required:""`
	DataDir string   `help:"Directory of its data." required:"" placeholder:"DIR"`
	Client  string   `help:"Address that the regions ask." default:"127.0.0.1:36780" placeholder:"HOST:PORT"`
	Peer    string   `help:"Address that the other members ask." default:"127.0.0.1:36781" placeholder:"HOST:PORT"`
	Cluster []string `help:"Every member's peer address, this one's too: three or five, each in a failure domain of its own." required:"" placeholder:"NAME=HOST:PORT"`
	Join    bool     `help:"The cluster exists, and this member was just added to it: for the one that takes a lost member's place."`
	Tick    uint     `help:"Heartbeat in milliseconds; an election takes ten. Half to one and a half round trips between the members." default:"100"`
	Quota   uint     `help:"Size in GiB at which it refuses writes. Where a region stays away for long, decisions of global durability are kept for it: begins of these are refused from 60 % on." default:"4"`
	TlsCert string   `help:"Certificate, towards regions and members." placeholder:"FILE"`
	TlsKey  string   `help:"Key of --tls-cert." placeholder:"FILE"`
	TlsCa   string   `name:"tls-ca" help:"CA of the regions' and the other members' certificates." placeholder:"FILE"`

	MemberNames []string `name:"tls-member-names" help:"CommonNames of the members' certificates. No other certificate may connect to --peer." placeholder:"NAME"`
	ListenHost  string   `help:"IP address to listen on, such as 0.0.0.0. --client and --peer may then be host names." placeholder:"IP"`
	exposureFlags
}

// Run serves until the process is told to stop.
func (c *arbiterCmd) Run(e *env) error {
	if len(c.Cluster)%2 == 0 {
		return usageError{fmt.Errorf("--cluster: %d members; an even number bears no more losses than one less: give 1 (for tests), 3 or 5", len(c.Cluster))}
	}
	if (c.TlsCert == "") != (c.TlsKey == "") {
		return usageError{errors.New("--tls-cert: --tls-cert and --tls-key belong together")}
	}
	if c.ListenHost != "" && net.ParseIP(c.ListenHost) == nil {
		return usageError{fmt.Errorf("--listen-host: %q is not an IP address", c.ListenHost)}
	}
	log := slog.New(slog.NewTextHandler(e.err, nil))
	switch {
	case c.TlsCa != "" && c.TlsCert == "":
		return usageError{errors.New("--tls-ca requires --tls-cert and --tls-key; without them the member would serve plain text")}
	case c.TlsCa == "" && (c.TlsCert != "" && !c.Insecure || len(c.MemberNames) > 0):
		return usageError{errors.New("--tls-ca is missing, so the member would admit every caller; add it, or add --insecure")}
	case c.TlsCa == "":
		if err := c.checkUnauthenticated(log, c.Client, c.Peer, net.JoinHostPort(cmp.Or(c.ListenHost, "127.0.0.1"), "0")); err != nil {
			return err
		}
	case len(c.MemberNames) == 0:
		log.Warn("any certificate of the CA may connect to --peer; set --tls-member-names")
	}
	if err := os.MkdirAll(c.DataDir, 0o700); err != nil {
		return fmt.Errorf("--data-dir: %w", err)
	}
	sctx, cancel := context.WithTimeoutCause(e.ctx, time.Minute, errors.New("it did not start within a minute"))
	defer cancel()
	m, err := arbiter.Start(sctx, arbiter.Member{
		Name: c.Name, Dir: c.DataDir, Client: c.Client, Peer: c.Peer, Cluster: c.Cluster, Join: c.Join, TickMillis: c.Tick, QuotaBytes: int64(c.Quota) << 30, Cert: c.TlsCert, Key: c.TlsKey, CA: c.TlsCa,
		StrictAccess: c.StrictAccess, MemberNames: c.MemberNames, ListenHost: c.ListenHost,
	})
	if err != nil {
		return err
	}
	defer m.Close()
	log.Info("arbiter member serves", "name", c.Name, "client", c.Client)
	select {
	case err := <-m.Err():
		return fmt.Errorf("the arbiter's member failed: %w", err)
	case <-e.ctx.Done():
		return nil
	}
}
