package proc

import (
	"context"
	"crypto/rand"
	"fmt"
	"strings"

	"github.com/lockstep-tx/lockstep/deploy/local"
)

// CompactTopology describes a deployment with Config.Compact, for reports.
const CompactTopology = "in each region one coordinator with embedded etcd, the embedded broker and one participant; one arbiter; one PostgreSQL server"

// Compact selects the smallest two-region topology, with default settings and no taps. It opens no accounts.
// Of Config's other fields only Dir, Bin and Env apply.
type Compact struct {
	// Postgres gets a journal and a participant database for each region. Close drops them.
	Postgres *Server
	Service  Service
	// LateGateway leaves RegisterGateway to the caller. Until then the service starts no transactions of its own.
	LateGateway bool
	// Links puts Deployment.Links between the regions, also where a coordinator calls the other region's participant.
	Links bool
	// ThreeArbiters gives the arbiter three members. With Links, they are at three sites; see SeparateSites.
	ThreeArbiters bool
	// Survive adds SurviveFlags, and requires ThreeArbiters. AwaitProtection waits until the mode has begun.
	Survive bool
	// Journals is the number of journal databases in each region; see Region.Journals. 0 means one.
	Journals int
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
		args := local.Participants("payments", db, listen).With("--coordinator", coordinator).Args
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
		return local.Participants("serve", db, listen).With("--replicated", "--coordinator", coordinator).Args
	},
}

// RegisterGateway registers the second participant of JoinedPayments.
func (d *Deployment) RegisterGateway(ctx context.Context) error {
	return d.launcher.Register(ctx, local.Replicated("gateway", d.gateways...))
}

// compactLayout keeps the product's default settings.
func (b *builder) compactLayout(c *Compact) layout {
	l := layout{links: c.Links, service: &c.Service, lateGateway: c.LateGateway, broker: b.planEmbeddedBroker, databases: b.planSharedPostgres}
	if c.ThreeArbiters {
		l.etcdMembers = 3
	}
	if c.Survive {
		l.flags = append(l.flags, SurviveFlags...)
	}
	return l
}

func (b *builder) planSharedPostgres(r *Region) task {
	r.Database = b.cfg.Compact.Postgres
	return func(ctx context.Context) (err error) {
		suffix := "_" + r.Name + "_" + strings.ToLower(rand.Text()[:4])
		databases := map[string]*string{"journal" + suffix: &r.Journal, b.service.Name + suffix: &r.DB}
		r.moreJournals = make([]string, max(b.cfg.Compact.Journals-1, 0))
		for i := range r.moreJournals {
			databases[fmt.Sprint("journal", i+1, suffix)] = &r.moreJournals[i]
		}
		for name, address := range databases {
			if *address, err = r.Database.CreateDatabase(ctx, name); err != nil {
				return err
			}
			b.defers(func() error { return r.Database.DropDatabase(context.WithoutCancel(ctx), name) })
		}
		return nil
	}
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
