package main

import (
	"cmp"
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
	DataDir string   `help:"Data directory." required:"" placeholder:"DIR"`
	Client  string   `help:"Address for coordinators and the CLI." default:"127.0.0.1:36780" placeholder:"HOST:PORT"`
	Peer    string   `help:"Address for the other members." default:"127.0.0.1:36781" placeholder:"HOST:PORT"`
	Cluster []string `help:"Peer addresses of all members, including this one. Use three or five, in separate failure domains." required:"" placeholder:"NAME=HOST:PORT"`
	Join    bool     `help:"Join an existing cluster that this member was just added to, as when replacing a lost member."`
	Survive string   `help:"With region, a member that has lost its disk replaces itself once the coordinators run with --survive region. A new cluster then starts only when all members answer." placeholder:"region"`
	Tick    uint     `help:"Heartbeat interval in milliseconds. An election takes ten. Use 0.5 to 1.5 times the round trip between members." default:"100"`
	Quota   uint     `help:"Storage limit in GiB. New transactions of global durability are refused above 60%. Usage grows while a region is unreachable." default:"4"`
	TlsCert string   `help:"Certificate for client and peer connections." placeholder:"FILE"`
	TlsKey  string   `help:"Key of --tls-cert." placeholder:"FILE"`
	TlsCa   string   `name:"tls-ca" help:"CA of the clients' and the other members' certificates." placeholder:"FILE"`

	MemberNames  []string `name:"tls-member-names" help:"CommonNames of the members' certificates. No other certificate may connect to --peer." placeholder:"NAME"`
	ListenHost   string   `help:"IP address to listen on, such as 0.0.0.0. --client and --peer may then be host names." placeholder:"IP"`
	AvoidLeading bool     `help:"Pass the leadership to another member within two minutes. Set it only at a site without coordinators: the leader's region saves a round trip for each decision."`
	HealthAddr   string   `help:"Serve /healthz and /readyz here, over plain HTTP. /readyz needs a majority of the members." placeholder:"HOST:PORT"`

	CoordinatorNames []string `name:"tls-coordinator-names" help:"CommonNames of the coordinators' certificates. With it, any other certificate needs OU=admin to force a failover or to change participants, regions or policies." placeholder:"NAME"`
	exposureFlags
}

// Run serves until the process is told to stop.
func (c *arbiterCmd) Run(e *env) error {
	if len(c.Cluster)%2 == 0 {
		return usageError{fmt.Errorf("--cluster: %d members tolerate no more failures than one member fewer; use 1 (for tests), 3 or 5", len(c.Cluster))}
	}
	if c.Survive != "" && c.Survive != "region" {
		return usageError{fmt.Errorf("--survive: %q is not region", c.Survive)}
	}
	if (c.TlsCert == "") != (c.TlsKey == "") {
		return usageError{errors.New("--tls-cert: --tls-cert and --tls-key must be given together")}
	}
	if c.ListenHost != "" && net.ParseIP(c.ListenHost) == nil {
		return usageError{fmt.Errorf("--listen-host: %q is not an IP address", c.ListenHost)}
	}
	log := slog.New(slog.NewTextHandler(e.err, nil))
	switch {
	case c.TlsCa != "" && c.TlsCert == "":
		return usageError{errors.New("--tls-ca requires --tls-cert and --tls-key; without them the member would serve plain text")}
	case c.TlsCa == "" && (c.TlsCert != "" && !c.Insecure || len(c.MemberNames)+len(c.CoordinatorNames) > 0):
		return usageError{errors.New("--tls-ca is missing, so the member would admit every caller; add it, or add --insecure")}
	case c.TlsCa == "":
		if err := c.checkUnauthenticated(log, c.Client, c.Peer, net.JoinHostPort(cmp.Or(c.ListenHost, "127.0.0.1"), "0")); err != nil {
			return err
		}
	case len(c.MemberNames) == 0:
		log.Warn("any certificate of the CA may connect to --peer; set --tls-member-names")
	}
	if c.TlsCa != "" && len(c.CoordinatorNames) == 0 {
		log.Warn("an operator's certificate may change policies, force failovers and remove participants; set --tls-coordinator-names")
	}
	if err := os.MkdirAll(c.DataDir, 0o700); err != nil {
		return fmt.Errorf("--data-dir: %w", err)
	}
	probes := &arbiterProbes{log: log}
	stopProbes, err := probes.listen(c.HealthAddr)
	if err != nil {
		return err
	}
	defer stopProbes()
	log.Info("waiting for a majority of the members", "cluster", c.Cluster)
	m, err := arbiter.Start(e.ctx, arbiter.Member{
		Name: c.Name, Dir: c.DataDir, Client: c.Client, Peer: c.Peer, Cluster: c.Cluster, Join: c.Join, Survive: c.Survive != "", TickMillis: c.Tick, QuotaBytes: int64(c.Quota) << 30, Cert: c.TlsCert, Key: c.TlsKey, CA: c.TlsCa,
		StrictAccess: c.StrictAccess, MemberNames: c.MemberNames, CoordinatorNames: c.CoordinatorNames, ListenHost: c.ListenHost, Log: log,
	})
	if err != nil && e.ctx.Err() != nil {
		return nil
	}
	if err != nil {
		return err
	}
	defer m.Close()
	probes.member.Store(m)
	if c.AvoidLeading {
		go m.AvoidLeading(e.ctx, time.Minute, log)
	}
	log.Info("arbiter member serves", "name", c.Name, "client", c.Client)
	select {
	case err := <-m.Err():
		return fmt.Errorf("the arbiter's member failed: %w", err)
	case <-e.ctx.Done():
		return nil
	}
}
