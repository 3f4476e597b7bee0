package proc

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/chaos/netproxy"
	"github.com/lockstep-tx/lockstep/deploy/local"
	"github.com/lockstep-tx/lockstep/region/topology"
)

// This file starts a deployment of any topology. Each stage is planned in one goroutine, which assigns the addresses and opens
// the links. Its tasks then start the processes concurrently.

// task starts some processes.
type task func(context.Context) error

// layout has the choices in which topologies differ.
type layout struct {
	// names are those of the regions. nil means east and west.
	names []string
	// pairs is the number of regions, from the first on, with two coordinators and their own etcd. The others embed etcd.
	pairs int
	// etcdMembers is 3, or 0 for a single member. It also applies to the arbiter.
	etcdMembers int
	// links puts proxies between the processes, and taps puts a tap before each participant.
	links, taps bool
	// service replaces Deployment.Participant. lateGateway leaves its gateway unregistered.
	service     *Service
	lateGateway bool
	// withAccounts opens Region.Accounts.
	withAccounts bool
	// flags are added to each coordinator's, and currentFlags too unless it runs Config.Previous.
	flags, currentFlags []string
	// broker plans a region's Kafka, and sets builder.kafka. databases plans Region.Journal and Region.DB, and may be nil.
	broker    func(*Region) []task
	databases func(*Region) task
}

// builder starts a Deployment.
type builder struct {
	*Deployment
	layout
	regions []*Region
	// listen has the addresses on which each region's processes listen.
	listen map[*Region]*Secured
	// kafka returns a region's Kafka settings for a regions file.
	kafka map[*Region]func(viewer) topology.Region
	// files has the regions file of each coordinator.
	files map[*Region][]string
	// disks are the first region's volumes, by part.
	disks map[string]*Disk
	// endpoints has REGION=URL for each participant.
	endpoints []string
	free      []string
	// err has the failures of the planning, which stop the next stage.
	err error
}

func (b *builder) fail(err error) { b.err = errors.Join(b.err, err) }

// next returns a free address.
func (b *builder) next() string {
	address := b.free[0]
	b.free = b.free[1:]
	return address
}

// through opens a link, adds it to links unless that is nil, and returns its address.
func (b *builder) through(links *[]*netproxy.Link, route netproxy.Route) string {
	route.Listen = "127.0.0.1:0"
	k, err := b.route(route)
	if err != nil {
		b.fail(fmt.Errorf("open link %s: %w", route.Name, err))
		return ""
	}
	if links != nil {
		*links = append(*links, k)
	}
	return k.Addr()
}

// via returns addresses behind new links, or the addresses themselves if the topology has no links.
func (b *builder) via(links *[]*netproxy.Link, name string, to ...string) (addresses []string) {
	if !b.links {
		return to
	}
	for _, address := range to {
		addresses = append(addresses, b.through(links, netproxy.Route{Name: name, To: address}))
	}
	return addresses
}

func (b *builder) run(ctx context.Context, tasks []task) error {
	if b.err != nil {
		return b.err
	}
	var g errgroup.Group
	for _, t := range tasks {
		g.Go(func() error { return t(ctx) })
	}
	return g.Wait()
}

func (b *builder) chooseLayout() layout {
	switch cfg := &b.cfg; {
	case cfg.Production != nil:
		return b.productionLayout(cfg.Production)
	case cfg.Linked != nil:
		return b.linkedLayout(cfg.Linked)
	case cfg.Compact != nil:
		return b.compactLayout(cfg.Compact)
	}
	l := layout{links: true, taps: true, withAccounts: true, broker: b.planEmbeddedBroker, flags: []string{"--member-ttl", "2s", "--log-level", "info"},
		currentFlags: []string{"--ready-without-kafka"}} // Scenarios restart coordinators while their broker is down.
	if b.cfg.Pair {
		l.pairs = 1
	}
	if b.cfg.SecondJournal != "" || b.cfg.Spread != nil {
		l.pairs = 2
	}
	if b.cfg.Three {
		l.etcdMembers = 3
	}
	if b.cfg.Survive {
		l.flags = append(l.flags, SurviveFlags...)
	}
	if b.cfg.Clocks {
		l.flags = append(l.flags, "--debug-clock")
	}
	return l
}

func (d *Deployment) open(ctx context.Context) error {
	b := &builder{Deployment: d, listen: map[*Region]*Secured{}, kafka: map[*Region]func(viewer) topology.Region{}, files: map[*Region][]string{}, disks: map[string]*Disk{}}
	b.free, b.err = local.FreeAddrs(40)
	if b.layout = b.chooseLayout(); b.err != nil {
		return b.err
	}
	b.planRegions()
	if err := b.run(ctx, b.planStores()); err != nil {
		return err
	}
	if b.writeViews(); b.err != nil {
		return b.err
	}
	if err := b.startRegions(ctx); err != nil || !b.withAccounts {
		return err
	}
	if err := d.adopt(ctx); err != nil {
		return err
	}
	if err := d.accounts(ctx); err != nil {
		return err
	}
	return b.syncDisks()
}

// planRegions creates the regions with their coordinators' addresses.
func (b *builder) planRegions() {
	if b.names == nil {
		b.names = []string{"east", "west"}
	}
	b.Regions[1] = &Region{Name: "west"} // It stays empty if there is only one region.
	for i, name := range b.names {
		r, listen := &Region{Name: name}, &Secured{Wallet: b.next()}
		b.regions, b.listen[r] = append(b.regions, r), listen
		if i == 1 {
			r.Journal = b.cfg.SecondJournal
		}
		if b.secured() {
			r.Secured = listen
		}
		for n := 0; n == 0 || n == 1 && i < b.pairs; n++ {
			grpc, admin, http := b.next(), b.next(), b.next()
			listen.GRPC, listen.Admin, listen.HTTP = append(listen.GRPC, grpc), append(listen.Admin, admin), append(listen.HTTP, http)
			r.GRPC, r.Admin, r.HTTP = append(r.GRPC, b.plain(grpc, "h2")), append(r.Admin, b.plain(admin)), append(r.HTTP, b.plain(http))
		}
	}
	b.further = slices.Clone(b.regions[copy(b.Regions[:], b.regions):])
}

// planStores plans the processes that depend on no other.
func (b *builder) planStores() []task {
	tasks := []task{b.planArbiter()}
	for i, r := range b.regions {
		tasks = append(tasks, b.broker(r)...)
		if b.databases != nil {
			tasks = append(tasks, b.databases(r))
		}
		if b.cfg.Spread != nil {
			tasks = append(tasks, b.planSpread(i, r)...)
		} else if i < b.pairs {
			tasks = append(tasks, b.planEtcd(&r.Etcd, "etcd-"+r.Name))
		}
	}
	return tasks
}

func (b *builder) planEmbeddedBroker(r *Region) []task {
	name := "broker-" + r.Name
	r.BrokerAddr, r.BrokerDir = b.next(), b.dataDir(r, Broker, name)
	b.kafka[r] = b.brokerBehindLink(r, r.BrokerAddr)
	if b.cfg.Brokers {
		var err error
		r.BrokerLink, err = b.link(r.Name+"/kafka", r.BrokerAddr)
		b.fail(err)
	}
	r.Broker = b.node(name, local.Broker(r.BrokerDir, r.BrokerAddr))
	return []task{func(ctx context.Context) error { return b.start(ctx, r.Broker) }}
}

// node makes a program's path absolute, because the processes run in Config.Dir.
func (b *builder) node(name string, c local.Command) *Node {
	if strings.Contains(c.Program, "/") {
		var err error
		c.Program, err = filepath.Abs(c.Program)
		b.fail(err)
	}
	return b.launcher.Node(name, c)
}

// startRegions starts the coordinators and the participants, once the stores run.
func (b *builder) startRegions(ctx context.Context) error {
	launcher := b.launcher
	for i, r := range b.regions {
		b.planCoordinators(i, r)
		service := b.planParticipant(i, r)
		if b.err != nil {
			return b.err
		}
		r.Wallet = service.Node
		launcher.Regions = append(launcher.Regions, &local.Region{Name: r.Name, Coordinators: r.Coordinators, Services: []*local.Service{service}})
	}
	b.defers(func() error {
		for _, r := range launcher.Regions {
			r.Kill()
		}
		return nil
	})
	launcher.File, launcher.Arbiter, launcher.Participants = b.Regions[0].File, b.Arbiter, b.registrations()
	if err := launcher.Start(ctx); err != nil || b.service != nil {
		return err
	}
	return b.startOthers(ctx)
}
