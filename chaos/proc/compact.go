package proc

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/bench/proc"
)

// CompactTopology describes a deployment with Config.Compact, for reports.
const CompactTopology = "in each region one coordinator with embedded etcd, the embedded broker and one participant; one arbiter; one PostgreSQL server"

// Compact selects the smallest two-region topology, with default settings and no links or taps. It opens no accounts.
// Of Config's other fields only Dir, Bin and Env apply.
type Compact struct {
	// Postgres gets a journal and a participant database for each region. Close drops them.
	Postgres *Server
	Service  Service
	// LateGateway leaves RegisterGateway to the caller. Until then the service starts no transactions of its own.
	LateGateway bool
}

// Service is a replicated participant. Region.Wallet is its process.
type Service struct {
	// Name and AccountField are its registration.
	Name, AccountField string
	// Program is a file in Config.Bin. Ready is a path that answers 200 once it is up.
	Program, Ready string
	// Args returns its arguments.
	Args func(listen, db, coordinator string) []string
	// Gateway means that it also serves the participant gateway, at an address that is passed as --gateway-listen.
	Gateway bool
}

// JoinedPayments returns lockstep-participants payments. more returns further arguments for each region in turn, and may be nil.
func JoinedPayments(more func() []string) Service {
	s := PaymentService
	s.Gateway = true
	s.Args = func(listen, db, coordinator string) []string {
		args := []string{"payments", "--listen", listen, "--db", db, "--coordinator", coordinator}
		if more != nil {
			args = append(args, more()...)
		}
		return args
	}
	return s
}

// PaymentService is the active-active payment API.
var PaymentService = Service{
	Name: "payments", AccountField: "account", Program: "lockstep-participants", Ready: "/healthz",
	Args: func(listen, db, coordinator string) []string {
		return []string{"serve", "--replicated", "--listen", listen, "--db", db, "--coordinator", coordinator}
	},
}

func (d *Deployment) register(ctx context.Context, s Service, endpoints []string) error {
	return d.persist(ctx, "participant", "set", s.Name, "--context", d.Regions[0].File,
		"--placement", "replicated", "--account-field", s.AccountField, "--endpoint", strings.Join(endpoints, ","))
}

// RegisterGateway registers the second participant of JoinedPayments.
func (d *Deployment) RegisterGateway(ctx context.Context) error {
	return d.register(ctx, Service{Name: "gateway", AccountField: "account"}, d.gateways)
}

func (d *Deployment) openCompact(ctx context.Context) error {
	free, err := proc.FreeAddrs(14)
	if err != nil {
		return err
	}
	next := func() string { address := free[0]; free = free[1:]; return address }
	if d.Arbiter, err = d.cluster(ctx, "arbiter", next); err != nil {
		return err
	}
	file := filepath.Join(d.cfg.Dir, "regions.yaml")
	text := fmt.Sprintf("arbiter: [%q]\nregions:\n", d.Arbiter[0].Addr)
	for i, name := range []string{"east", "west"} {
		r := &Region{Name: name, File: file, GRPC: []string{next()}, Admin: []string{next()}, HTTP: []string{next()}, BrokerAddr: next(), Database: d.cfg.Compact.Postgres}
		d.Regions[i] = r
		text += fmt.Sprintf("  %s: {grpc: [%q], admin: [%q], kafka: [%q]}\n", name, r.GRPC[0], "http://"+r.Admin[0], r.BrokerAddr)
		if err := d.startCompactStores(ctx, r); err != nil {
			return err
		}
	}
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		return err
	}
	if err := d.persist(ctx, "region", "init", "--context", file); err != nil {
		return err
	}
	var endpoints []string
	for _, r := range d.Regions {
		gateway := next()
		d.gateways = append(d.gateways, r.Name+"=http://"+gateway)
		if err := d.startCompactRegion(ctx, r, d.cfg.Compact.Service, next(), gateway); err != nil {
			return err
		}
		endpoints = append(endpoints, r.Name+"=http://"+r.Wallet.Addr)
	}
	if d.cfg.Compact.Service.Gateway && !d.cfg.Compact.LateGateway {
		if err := d.RegisterGateway(ctx); err != nil {
			return err
		}
	}
	return d.register(ctx, d.cfg.Compact.Service, endpoints)
}

func (d *Deployment) startCompactStores(ctx context.Context, r *Region) (err error) {
	suffix := "_" + r.Name + "_" + strings.ToLower(rand.Text()[:4])
	for name, address := range map[string]*string{"journal" + suffix: &r.Journal, d.cfg.Compact.Service.Name + suffix: &r.DB} {
		if *address, err = r.Database.CreateDatabase(ctx, name); err != nil {
			return err
		}
		d.defers(func() error { return r.Database.DropDatabase(context.WithoutCancel(ctx), name) })
	}
	r.BrokerDir = filepath.Join(d.cfg.Dir, "broker-"+r.Name)
	r.Broker, err = d.node(ctx, "broker-"+r.Name, r.BrokerAddr, "", "lockstep", "broker", "--data-dir", r.BrokerDir, "--listen", r.BrokerAddr)
	return err
}

func (d *Deployment) startCompactRegion(ctx context.Context, r *Region, s Service, listen, gateway string, flags ...string) error {
	name := "coordinator-" + r.Name
	coordinator, err := d.node(ctx, name, r.GRPC[0], "http://"+r.Admin[0]+"/readyz", "lockstep", append([]string{
		"serve", "--embedded", "--data-dir", filepath.Join(d.cfg.Dir, name), "--journal-url", r.Journal, "--region", r.Name, "--regions-file", r.File,
		"--grpc-addr", r.GRPC[0], "--admin-addr", r.Admin[0], "--http-addr", r.HTTP[0]}, flags...)...)
	if err != nil {
		return err
	}
	r.Coordinators = []*Node{coordinator}
	args := s.Args(listen, r.DB, r.GRPC[0])
	if s.Gateway {
		args = append(args, "--gateway-listen", gateway)
	}
	r.Wallet, err = d.node(ctx, s.Name+"-"+r.Name, listen, "http://"+listen+s.Ready, s.Program, args...)
	return err
}

// StartAll starts nodes one after the other.
func StartAll(ctx context.Context, nodes ...*Node) error {
	for _, n := range nodes {
		if err := n.Start(ctx); err != nil {
			return fmt.Errorf("start %s: %w", n.Name, err)
		}
	}
	return nil
}
