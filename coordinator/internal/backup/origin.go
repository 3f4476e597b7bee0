package backup

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"fmt"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/coordinator/internal/confinement"
	"github.com/lockstep-tx/lockstep/coordinator/internal/dial"
	"github.com/lockstep-tx/lockstep/coordinator/internal/identity"
	"github.com/lockstep-tx/lockstep/coordinator/store/etcdstore"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/storecheck"
	"github.com/lockstep-tx/lockstep/region/topology"
)

// This file tells a restore that replaces its original from one that runs beside it.

// Origin says where a region's deployment ran. Older releases omit it.
type Origin struct {
	// ArbiterCluster is the arbiter's etcd cluster. A single region has none.
	ArbiterCluster uint64   `json:"arbiter_cluster,string,omitempty"`
	Arbiter        []string `json:"arbiter,omitempty"`
	// Admin has the coordinators' admin URLs, by region.
	Admin map[string][]string `json:"admin,omitempty"`
	// Others has their gRPC addresses, and each Kafka topic as BROKER/TOPIC.
	Others []string `json:"others,omitempty"`
}

// OriginOf returns the addresses in a regions file.
func OriginOf(file *topology.File) Origin {
	o := Origin{Arbiter: file.Arbiter, Admin: map[string][]string{}}
	for _, name := range file.Names() {
		region := file.Regions[name]
		o.Admin[name] = region.Admin
		o.Others = append(o.Others, region.Grpc...)
		for _, broker := range region.Kafka {
			o.Others = append(o.Others, broker+"/"+cmp.Or(region.KafkaTopic, "lockstep."+name))
		}
	}
	return o
}

// originOfMembers is for a backup without a regions file's addresses. An etcd does not record whether the coordinators use TLS.
func originOfMembers(ctx context.Context, etcd clientv3.KV, region string) (Origin, error) {
	_, members, err := etcdstore.Holders(ctx, etcd, 0, slot.Count-1)
	var urls []string
	for _, member := range members {
		host, _, hostErr := net.SplitHostPort(member.GRPC)
		_, port, portErr := net.SplitHostPort(member.Admin)
		if address := net.JoinHostPort(host, port); hostErr == nil && portErr == nil {
			urls = append(urls, "http://"+address, "https://"+address)
		}
	}
	return Origin{Admin: map[string][]string{region: urls}}, err
}

func (o Origin) admins() []string { return slices.Concat(slices.Collect(maps.Values(o.Admin))...) }

func common(a, b []string) []string {
	return slices.DeleteFunc(slices.Clone(a), func(address string) bool { return !slices.Contains(b, address) })
}

// Serves reports whether one of the original's coordinators is ready. False proves nothing.
func (o Origin) Serves(ctx context.Context) bool {
	// The request has no credentials, and its answer can only restrict the restore. So it needs no trusted certificate.
	transport := &http.Transport{DialContext: dial.Dialer{}.DialContext, DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}
	client := &http.Client{Timeout: adminclient.RequestTimeout, Transport: transport, CheckRedirect: adminclient.NoRedirect}
	var serves atomic.Bool
	var all sync.WaitGroup
	for _, base := range o.admins() {
		all.Go(func() {
			if answer, err := adminclient.Send(ctx, client, "", http.MethodGet, base+"/readyz", nil, 1<<10); err == nil && string(answer) == "ready\n" {
				serves.Store(true)
			}
		})
	}
	all.Wait()
	return serves.Load()
}

// FindOrigin completes the manifest of an older release's backup with the coordinators that its snapshot lists.
func (l *Local) FindOrigin(ctx context.Context) error {
	if len(l.Origin.Admin) > 0 {
		return nil
	}
	return l.withSnapshot(ctx, snapshotName, func(snapshot clientv3.KV) (err error) {
		l.Origin, err = originOfMembers(ctx, snapshot, l.Region)
		return err
	})
}

// MarkFor returns the mark of a Standalone restore to some addresses. A single region has none.
func (m *Manifest) MarkFor(to Origin, isCopy bool) (confinement.Mark, error) {
	from := m.Origin
	if !isCopy {
		hasOtherArbiter := len(from.Arbiter) > 0 && len(common(from.Arbiter, to.Arbiter)) == 0
		hasSameCoordinator := len(common(from.Admin[m.Region], to.Admin[m.Region])) > 0
		isInPlace := m.Deployment == "" || hasSameCoordinator && !hasOtherArbiter
		return confinement.Mark{Token: "restore-" + rand.Text(), InPlace: isInPlace, Arbiter: from.ArbiterCluster}, nil
	}
	if shared := common(slices.Concat(from.Arbiter, from.admins(), from.Others), slices.Concat(to.Arbiter, to.admins(), to.Others)); len(shared) > 0 {
		return confinement.Mark{}, fmt.Errorf("a copy needs its own arbiter, coordinators and Kafka topics, but its regions file has the original's %s", strings.Join(shared, ", "))
	}
	return confinement.Mark{Token: storecheck.CopyTokenPrefix + rand.Text(), IsCopy: true, Arbiter: from.ArbiterCluster}, nil
}

// copyID returns the deployment ID of a named copy. It is "" without a name, and for a single region.
func (m *Manifest) copyID(name string) string {
	if name == "" || m.Deployment == "" {
		return ""
	}
	return m.Deployment + "-" + name
}

// markEtcd prepares the region's keys for a Standalone restore.
func (l *Local) markEtcd(ctx context.Context, snapshot clientv3.KV, target Target) error {
	if id := l.copyID(target.CopyName); id != "" {
		if err := identity.SetDeployment(ctx, snapshot, id); err != nil {
			return err
		}
	}
	return target.Mark.WriteRestored(ctx, snapshot)
}

// markParticipant follows the loading of a participant's database in a Standalone restore.
func (l *Local) markParticipant(ctx context.Context, db *database, target Target) error {
	for _, schema := range db.barriers() {
		one := *db
		one.barrier = schema
		if err := one.markStore(ctx, target.Mark.Token, l.copyID(target.CopyName)); err != nil {
			return fmt.Errorf("mark %s as restored: %w", one.barrierTable("lockstep_store"), err)
		}
	}
	return nil
}

func (d *database) markStore(ctx context.Context, token, deployment string) error {
	if exists, err := d.hasStoreTable(ctx); !exists || token == "" {
		return err
	}
	if err := d.exec(ctx, "INSERT INTO "+d.barrierTable("lockstep_store")+" (name, commits, written_ms, detail) VALUES ("+d.parameter()+", 1, 0, '')", token); err != nil {
		return err
	}
	stored, err := d.readIdentity(ctx)
	if err != nil || deployment == "" || stored.Deployment == "" {
		return err
	}
	stored.Deployment = deployment
	return d.writeIdentity(ctx, stored)
}
