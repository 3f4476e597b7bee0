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

	"github.com/lockstep-tx/lockstep/chaos/volume"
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
	// Clocks names the regions whose database has a clock that Server.SetClock moves.
	Clocks []string
	// Service must have a gateway.
	Service Service
	// Flags are added to each coordinator's.
	Flags []string
	// StartLimit bounds the start of each process.
	StartLimit time.Duration
	// ThreeArbiters gives the arbiter three members instead of one.
	ThreeArbiters bool
	// ParticipantLinks adds the calls to other regions' participants to Deployment.Links. MemberLinks puts links between the arbiter's members.
	ParticipantLinks, MemberLinks bool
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

// OperatorFile is the regions file that bypasses all links.
func (d *Deployment) OperatorFile() string { return filepath.Join(d.cfg.Dir, "regions.yaml") }

func (b *builder) linkedLayout(l *Linked) layout {
	b.fail(sweepServers(l.Devctl)) // Otherwise each region would do so at the same time.
	members := 0
	if l.ThreeArbiters {
		members = 3
	}
	return layout{names: l.Regions, etcdMembers: members, links: true, taps: true, service: &l.Service, flags: l.Flags, broker: b.planLinkedKafka,
		databases: func(r *Region) task { return func(ctx context.Context) error { return b.startLinkedPostgres(ctx, r) } }}
}

func (b *builder) startLinkedPostgres(ctx context.Context, r *Region) (err error) {
	if slices.Contains(b.cfg.Linked.Volumes, r.Name) {
		if r.DatabaseVolume, err = volume.Open(filepath.Join(b.cfg.Dir, "volume-"+r.Name), volumeBytes); r.DatabaseVolume != nil {
			b.defers(r.DatabaseVolume.Close)
		}
		if err != nil {
			return err
		}
	}
	if r.Database, err = openServer(ctx, b.cfg.Linked.Devctl, "postgres", slices.Contains(b.cfg.Linked.Clocks, r.Name), b.startLimit()); r.Database != nil {
		b.defers(r.Database.Close)
	}
	if err != nil {
		return err
	}
	space, err := b.tablespace(ctx, r)
	if err != nil {
		return fmt.Errorf("create %s's tablespace: %w", r.Name, err)
	}
	address, err := url.Parse(r.Database.URL)
	if err != nil {
		return errors.New("devctl's address of PostgreSQL is not a URL")
	}
	if r.DatabaseLink, err = b.link(r.Name+"/postgres", address.Host); err != nil {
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
func (b *builder) tablespace(ctx context.Context, r *Region) (string, error) {
	if r.DatabaseVolume == nil {
		return "pg_default", nil
	}
	var owner syscall.Stat_t
	if err := syscall.Stat(filepath.Join(r.Database.dir, "postgres"), &owner); err != nil {
		return "", err
	}
	dir := filepath.Join(r.DatabaseVolume.Dir(), "tables")
	if err := errors.Join(os.Chmod(b.cfg.Dir, 0o711), os.Mkdir(dir, 0o700), os.Chown(dir, int(owner.Uid), int(owner.Gid))); err != nil {
		return "", err
	}
	return "volume", r.Database.Exec(ctx, "CREATE TABLESPACE volume LOCATION '"+strings.ReplaceAll(dir, "'", "''")+"'")
}
