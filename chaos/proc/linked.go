package proc

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"
	"gopkg.in/yaml.v3"

	"github.com/lockstep-tx/lockstep/chaos/netproxy"
	"github.com/lockstep-tx/lockstep/chaos/tap"
	"github.com/lockstep-tx/lockstep/chaos/volume"
	"github.com/lockstep-tx/lockstep/coordinator/bench/proc"
	"github.com/lockstep-tx/lockstep/region/topology"
)

// LinkedTopology describes a deployment with Config.Linked, for reports.
const LinkedTopology = "in each region one coordinator with embedded etcd, the payment service, PostgreSQL and Apache Kafka; one arbiter"

// Linked gives the regions of Compact their own PostgreSQL and Apache Kafka, and puts links between them. It opens no accounts.
// Of Config's other fields only Dir, Bin, Env and Now apply.
type Linked struct {
	// Devctl and KafkaLibs are as in Production.
	Devctl, KafkaLibs string
	// Regions are east, west and optionally north.
	Regions []string
	// TwoBrokers names the regions with a second broker, and Volumes those whose tables are on a volume.
	TwoBrokers, Volumes []string
	// Service must have a gateway.
	Service Service
	// Flags are added to each coordinator's.
	Flags []string
	// StartLimit bounds the start of each process.
	StartLimit time.Duration
}

// startLimit bounds each step of the deployment's start.
func (d *Deployment) startLimit() time.Duration {
	if d.cfg.Linked != nil && d.cfg.Linked.StartLimit > 0 {
		return d.cfg.Linked.StartLimit
	}
	return readyLimit
}

// All returns Regions and any further region.
func (d *Deployment) All() []*Region { return slices.Concat(d.Regions[:], d.further) }

// OperatorFile is the regions file of a Linked deployment that bypasses all links.
func (d *Deployment) OperatorFile() string { return filepath.Join(d.cfg.Dir, "regions.yaml") }

// linked builds a Deployment.
type linked struct {
	*Deployment
	*Linked
	free    []string
	views   map[*Region]topology.File
	linkErr error
}

func (l *linked) next() string {
	address := l.free[0]
	l.free = l.free[1:]
	return address
}

// through returns the address of a new link, which it adds to links. It records a failure in linkErr.
func (l *linked) through(links *[]*netproxy.Link, name, address string) string {
	k, err := l.link(name, address)
	if err != nil {
		l.linkErr = errors.Join(l.linkErr, err)
		return ""
	}
	*links = append(*links, k)
	return k.Addr()
}

func (l *linked) between(from, to *Region, kind, address string) string {
	if from == to {
		return address
	}
	return l.through(&l.Links, from.Name+"-"+to.Name+"/"+kind, address)
}

func (d *Deployment) openLinked(ctx context.Context) (err error) {
	l := &linked{Deployment: d, Linked: d.cfg.Linked, views: map[*Region]topology.File{}}
	if l.free, err = proc.FreeAddrs(38); err != nil {
		return err
	}
	var all []*Region
	for _, name := range l.Linked.Regions {
		all = append(all, &Region{Name: name, File: filepath.Join(d.cfg.Dir, name+".yaml"), GRPC: []string{l.next()}, Admin: []string{l.next()}, HTTP: []string{l.next()}})
	}
	d.Regions = [2]*Region(all)
	d.further = all[2:]
	if d.Arbiter, err = d.cluster(ctx, "arbiter", l.next); err != nil {
		return err
	}
	for _, from := range all {
		view := topology.File{Arbiter: []string{l.through(&from.ArbiterLinks, from.Name+"/arbiter", d.Arbiter[0].Addr)}, Regions: map[string]topology.Region{}}
		for _, to := range all {
			view.Regions[to.Name] = topology.Region{Grpc: []string{l.between(from, to, "grpc", to.GRPC[0])}, Admin: []string{"http://" + l.between(from, to, "admin", to.Admin[0])}}
		}
		l.views[from] = view
	}
	if err := errors.Join(l.startStores(ctx), l.linkErr, l.writeViews()); err != nil {
		return err
	}
	if err := d.persist(ctx, "region", "init", "--regions", strings.Join(l.Linked.Regions, ","), "--context", d.OperatorFile()); err != nil {
		return err
	}
	return l.startServices(ctx)
}

func (l *linked) startStores(ctx context.Context) error {
	if err := sweepServers(l.Devctl); err != nil { // Otherwise each region would do so at the same time.
		return err
	}
	var g errgroup.Group
	for _, r := range l.All() {
		controller := l.next()
		g.Go(l.planBroker(ctx, r, 1, controller))
		if slices.Contains(l.TwoBrokers, r.Name) {
			g.Go(l.planBroker(ctx, r, 2, controller))
		}
		g.Go(func() error { return l.startDatabases(ctx, r) })
	}
	return g.Wait()
}

func (l *linked) writeViews() error {
	operator := topology.File{Arbiter: []string{l.Arbiter[0].Addr}, Regions: map[string]topology.Region{}}
	files := map[string]topology.File{l.OperatorFile(): operator}
	for r, view := range l.views {
		own := view.Regions[r.Name]
		own.KafkaReplicas = len(own.Kafka)
		view.Regions[r.Name] = own
		operator.Regions[r.Name] = own
		files[r.File] = view
	}
	for path, view := range files {
		text, err := yaml.Marshal(view)
		if err := errors.Join(err, os.WriteFile(path, text, 0o600)); err != nil {
			return err
		}
	}
	return nil
}

func (l *linked) startDatabases(ctx context.Context, r *Region) (err error) {
	if slices.Contains(l.Volumes, r.Name) {
		if r.DatabaseVolume, err = volume.Open(filepath.Join(l.cfg.Dir, "volume-"+r.Name), volumeBytes); r.DatabaseVolume != nil {
			l.defers(r.DatabaseVolume.Close)
		}
		if err != nil {
			return err
		}
	}
	if r.Database, err = openServer(ctx, l.Devctl, "postgres", false, l.startLimit()); r.Database != nil {
		l.defers(r.Database.Close)
	}
	if err != nil {
		return err
	}
	space, err := l.tablespace(ctx, r)
	if err != nil {
		return fmt.Errorf("create %s's tablespace: %w", r.Name, err)
	}
	address, err := url.Parse(r.Database.URL)
	if err != nil {
		return errors.New("devctl's address of PostgreSQL is not a URL")
	}
	if r.DatabaseLink, err = l.link(r.Name+"/postgres", address.Host); err != nil {
		return err
	}
	address.Host = r.DatabaseLink.Addr()
	for name, field := range map[string]*string{"journal": &r.Journal, "payments": &r.DB} {
		address.Path = "/" + name
		*field = address.String()
		err = errors.Join(err, r.Database.Exec(ctx, "CREATE DATABASE "+name+" TABLESPACE "+space))
	}
	return err
}

// tablespace returns the name of a tablespace on the region's volume, if it has one.
func (l *linked) tablespace(ctx context.Context, r *Region) (string, error) {
	if r.DatabaseVolume == nil {
		return "pg_default", nil
	}
	var owner syscall.Stat_t
	if err := syscall.Stat(filepath.Join(r.Database.dir, "postgres"), &owner); err != nil {
		return "", err
	}
	dir := filepath.Join(r.DatabaseVolume.Dir(), "tables")
	if err := errors.Join(os.Chmod(l.cfg.Dir, 0o711), os.Mkdir(dir, 0o700), os.Chown(dir, int(owner.Uid), int(owner.Gid))); err != nil {
		return "", err
	}
	return "volume", r.Database.Exec(ctx, "CREATE TABLESPACE volume LOCATION '"+strings.ReplaceAll(dir, "'", "''")+"'")
}

func (l *linked) startServices(ctx context.Context) (err error) {
	var g errgroup.Group
	var endpoints []string
	for _, r := range l.All() {
		listen, gateway := l.next(), l.next()
		if r.Tap, err = tap.Open(r.Name, "127.0.0.1:0", "http://"+listen, l.cfg.Now); err != nil {
			break
		}
		l.defers(r.Tap.Close)
		r.Tap.Set(tap.Rules{Batch: true})
		endpoints = append(endpoints, r.Name+"="+r.Tap.URL())
		l.gateways = append(l.gateways, r.Name+"=http://"+gateway)
		g.Go(func() error { return l.startCompactRegion(ctx, r, l.Service, listen, gateway, l.Flags...) })
	}
	if err := errors.Join(err, g.Wait()); err != nil {
		return err
	}
	return errors.Join(l.RegisterGateway(ctx), l.register(ctx, l.Service, endpoints))
}
