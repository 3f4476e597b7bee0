package demo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/coordinator/internal/control"
	"github.com/lockstep-tx/lockstep/coordinator/internal/dev"
	"github.com/lockstep-tx/lockstep/deploy/local"
)

// names of regions, in the order of their indexes; more are called region-N.
var regionNames = []string{"east", "west", "north", "south"}

const arbiterMembers = 3

// region is one region's processes.
type region struct {
	*local.Region
	name   string
	dir    string
	addr   local.Addresses
	shop   string // base URL of the payment service
	db     string // address of the payment service's database
	file   string // its regions file: its own addresses, and the links to the others
	coord  *local.Node
	native *client.Client
}

func (r *region) awaitStatus(ctx context.Context, what string, holds func(*control.Status) bool) error {
	return dev.AwaitStatus(ctx, "http://"+r.addr.Admin, what, holds)
}

// world is the whole deployment.
type world struct {
	local.Deployment
	regions  []*region
	context  string        // the operator's regions file: every address as it is
	helpers  []*local.Node // the links and the channel simulator
	chaos    *chaos
	gateways *gateways
}

// plan chooses addresses and writes the regions files.
func (d *demo) plan(ctx context.Context) (*world, error) {
	n := d.cfg.Regions
	free, err := local.FreeAddrs(2*arbiterMembers + 5*n + 3*n*(n-1) + 2)
	if err != nil {
		return nil, err
	}
	next := func() string { a := free[0]; free = free[1:]; return a }
	w := &world{context: filepath.Join(d.dir, "regions.yaml")}
	w.Dir, w.File = d.dir, w.context
	w.Programs = map[string]string{"lockstep": d.cfg.Lockstep, "lockstep-participants": d.cfg.Participants, "lockstep-chaos": d.cfg.Chaos}
	var members []local.Member
	for i := range arbiterMembers {
		members = append(members, local.Member{Name: fmt.Sprintf("arbiter-%d", i+1), Client: next(), Peer: next()})
	}
	w.Arbiter = w.Members(members...)
	for i := range n {
		r := &region{name: "region-" + strconv.Itoa(i+1)}
		if i < len(regionNames) {
			r.name = regionNames[i]
		}
		r.dir = filepath.Join(d.dir, r.name)
		r.addr = local.Addresses{HTTP: next(), GRPC: next(), Admin: next()}
		r.shop, r.file = "http://"+next(), filepath.Join(r.dir, "regions.yaml")
		if r.Region, err = w.AddRegion(r.name, r.addr, cmp.Or(d.cfg.Kafka, next()), r.file, "--log-level", "warn"); err != nil {
			return nil, err
		}
		r.coord = r.Coordinators[0]
		if d.cfg.Kafka != "" {
			r.Broker = nil
		}
		if r.db, err = d.shopDatabase(ctx, r); err != nil {
			return nil, err
		}
		w.regions = append(w.regions, r)
	}
	w.regions[0].Member = w.Arbiter[0]
	w.chaos = &chaos{program: d.cfg.Chaos, control: next()}
	for _, r := range w.regions {
		own := w.Topology(func(to, kind, addr string) string {
			if to == r.name {
				return addr
			}
			return w.chaos.link(r.name+"-"+to+"/"+kind, next(), addr)
		})
		if err := local.WriteRegionsFile(r.file, own); err != nil {
			return nil, err
		}
	}
	shop := next()
	d.parts = &participants{Node: w.Node("participants", local.Participants("serve", cmp.Or(d.cfg.DB, "sqlite:"+d.dir), shop)), base: "http://" + shop}
	return w, local.WriteRegionsFile(w.context, w.Topology(nil))
}

// planPayments adds the payment services and their registrations.
func (w *world) planPayments() {
	var payments, gateways []string
	for i, r := range w.regions {
		command := local.Participants("payments", strings.TrimSuffix(r.db, shopFile), strings.TrimPrefix(r.shop, "http://")).With("--coordinator", r.addr.GRPC,
			"--gateway-listen", w.gateways.private[i], "--public-listen", w.gateways.public[i],
			"--channels", w.gateways.path("channels.yaml"), "--signing-key", w.gateways.path("gateway.pem"))
		r.Services = []*local.Service{{Node: w.Node(r.name+"/payments", command)}}
		payments = append(payments, r.name+"="+r.shop)
		gateways = append(gateways, r.name+"=http://"+w.gateways.private[i])
	}
	w.Participants = []local.Participant{local.Replicated("payments", payments...), local.Replicated("gateway", gateways...)}
}

// bringUp starts every process.
func (d *demo) bringUp(ctx context.Context) (err error) {
	if d.world, err = d.plan(ctx); err != nil {
		return err
	}
	w := d.world
	links := w.Node("links", local.Command{Program: "lockstep-chaos", Args: w.chaos.proxyArgs(), Addr: w.chaos.control})
	w.helpers = append(w.helpers, links)
	if err := d.startChannels(ctx); err != nil {
		return fmt.Errorf("start the channel simulator: %w", err)
	}
	w.planPayments()
	g, gctx := errgroup.WithContext(ctx)
	for _, start := range []func(context.Context) error{links.Start, w.Start, d.parts.Start} {
		g.Go(func() error { return start(gctx) })
	}
	if err := g.Wait(); err != nil {
		return err
	}
	for _, r := range w.regions {
		if r.native, err = client.Dial(r.addr.GRPC); err != nil {
			return err
		}
	}
	if err := d.setUpChannels(ctx); err != nil {
		return fmt.Errorf("set up the channels: %w", err)
	}
	return d.openShopAccounts(ctx)
}

// lockstep runs a command of the product's program and gives what it printed.
func (d *demo) lockstep(ctx context.Context, args ...string) (string, error) {
	return local.Output(ctx, d.cfg.Lockstep, args...)
}

// close ends everything that was started: those that call before those that are called.
func (d *demo) close() error {
	var errs []error
	d.watch.halt() // else it tells of regions that are down, as if that were why an act has failed
	if d.load != nil {
		d.load.abandon()
		d.load.wg.Wait()
		shopClient.CloseIdleConnections()
	}
	if d.payer != nil {
		errs = append(errs, d.payer.stop())
	}
	if d.parts != nil {
		errs = append(errs, d.parts.Stop())
	}
	if d.gate != nil {
		d.gate.stop()
	}
	if d.world != nil {
		errs = append(errs, d.world.close())
	}
	if d.cfg.Keep || d.failed {
		d.tell("databases and logs are kept: %s", d.dir)
	} else {
		errs = append(errs, os.RemoveAll(d.dir))
	}
	return errors.Join(errs...)
}

func (w *world) close() (err error) {
	for _, r := range w.regions {
		if r.native != nil {
			err = errors.Join(err, r.native.Close())
		}
	}
	err = errors.Join(err, w.Stop())
	for _, helper := range w.helpers {
		helper.Kill()
	}
	return err
}
