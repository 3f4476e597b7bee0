// Package local starts Lockstep as processes on one Linux machine: for the demo, lockstep dev, the embedded payment service,
// the chaos suite, the benchmarks and the tests.
//
// A Command describes a server, a Node runs it, and a Deployment starts and stops its nodes in order.
// Every process writes to a log file, and dies with the program that has started it.
package local

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"gopkg.in/yaml.v3"

	"github.com/lockstep-tx/lockstep/region/topology"
)

// Deployment is an arbiter, regions, and the participants that are registered in them.
type Deployment struct {
	// Bin is the directory of the programs. Programs has, by name, the paths of those that are elsewhere.
	Bin      string
	Programs map[string]string
	// Dir gets the data and the logs. WorkDir is the servers' working directory; the default is the caller's.
	Dir, WorkDir string
	// Env is added to the environment of every process.
	Env []string
	// Limit replaces StartLimit.
	Limit time.Duration
	// File is the regions file for commands.
	File string
	// Exists means that an earlier Start has created the deployment and registered its participants.
	Exists bool
	// CoordinatorsFirst starts a region's services once its coordinators are ready. Otherwise the services listen first.
	CoordinatorsFirst bool
	// RepeatCommands repeats a failed creation or registration until Limit. Otherwise it is reported at once.
	RepeatCommands bool

	Arbiter      []*Node
	Regions      []*Region
	Participants []Participant

	// sharedStart lets one instance of a shared service start at a time. Concurrent CREATE TABLE IF NOT EXISTS can fail on PostgreSQL.
	sharedStart sync.Mutex
}

// Participant is a registration.
type Participant struct {
	Name, AccountField string
	// Placement may be empty, to let Lockstep infer it.
	Placement string
	// Endpoints has REGION=URL for each region.
	Endpoints []string
}

// Replicated returns the registration of one of our replicated services.
func Replicated(name string, endpoints ...string) Participant {
	return Participant{Name: name, AccountField: "account", Placement: "replicated", Endpoints: endpoints}
}

func (d *Deployment) program(name string) string {
	if strings.Contains(name, "/") {
		return name
	}
	return cmp.Or(d.Programs[name], filepath.Join(d.Bin, name))
}

// Node returns a node that has not started. Its log is NAME.log in Dir.
func (d *Deployment) Node(name string, c Command) *Node {
	spec := Spec{Name: name, Path: d.program(c.Program), Args: c.Args, Env: d.Env, Dir: d.WorkDir, Log: filepath.Join(d.Dir, name+".log")}
	return &Node{Name: name, Addr: c.Addr, Listens: c.Addr, Ready: c.Ready, Limit: d.Limit, Spec: spec}
}

// Members returns the nodes of an arbiter, which also serves as a region's etcd.
func (d *Deployment) Members(all ...Member) (nodes []*Node) {
	for _, m := range all {
		nodes = append(nodes, d.Node(m.Name, Arbiter(filepath.Join(d.Dir, m.Name), m, all...)))
	}
	return nodes
}

// Topology returns the regions file of regions from AddRegion. via, if set, replaces a region's grpc, admin or kafka address.
func (d *Deployment) Topology(via func(region, kind, addr string) string) topology.File {
	if via == nil {
		via = func(_, _, addr string) string { return addr }
	}
	file := topology.File{Regions: map[string]topology.Region{}}
	for _, member := range d.Arbiter {
		file.Arbiter = append(file.Arbiter, member.Addr)
	}
	for _, r := range d.Regions {
		file.Regions[r.Name] = topology.Region{
			Grpc:  []string{via(r.Name, "grpc", r.GRPC)},
			Admin: []string{"http://" + via(r.Name, "admin", r.Admin)},
			Kafka: []string{via(r.Name, "kafka", r.Kafka)},
		}
	}
	return file
}

// WriteRegionsFile writes a regions file.
func WriteRegionsFile(path string, file topology.File) error {
	text, err := yaml.Marshal(file)
	if err != nil {
		return err
	}
	return os.WriteFile(path, text, 0o600)
}

// Start starts the arbiter and the brokers, creates the deployment, starts the regions and registers the participants.
// It skips running nodes and lost regions. The caller stops the nodes, also after an error.
func (d *Deployment) Start(ctx context.Context) error {
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	if err := d.startStores(ctx, abort); err != nil {
		return err
	}
	if !d.Exists {
		if err := d.setUp(ctx, "region", "init", "--timeout", cmp.Or(d.Limit, StartLimit).String(), "--regions", strings.Join(d.Names(), ",")); err != nil {
			return fmt.Errorf("create the deployment: %w", err)
		}
	}
	regions, regionsCtx := errgroup.WithContext(ctx)
	isWhole := true // A registration needs every region.
	for _, r := range d.Regions {
		if r.IsLost {
			isWhole = false
			continue
		}
		regions.Go(func() error { return d.StartRegion(regionsCtx, r) })
	}
	if err := regions.Wait(); err != nil || d.Exists || !isWhole {
		return err
	}
	return d.Register(ctx, d.Participants...)
}

// startStores calls abort if one of them ends before ctx does. A store that has failed looks ready if another program has its port.
func (d *Deployment) startStores(ctx context.Context, abort func(error)) error {
	stores := slices.Clone(d.Arbiter)
	for _, r := range d.Regions {
		if r.IsLost {
			stores = slices.DeleteFunc(stores, func(n *Node) bool { return n == r.Member })
		} else {
			stores = append(stores, r.Broker)
		}
	}
	for _, store := range withoutNil(stores) {
		if err := store.ensure(ctx, ""); err != nil {
			return err
		}
		process := store.Process()
		go func() {
			select {
			case <-process.Done():
				abort(process.endedEarly())
			case <-ctx.Done():
			}
		}()
	}
	return nil
}

// Names returns the regions' names.
func (d *Deployment) Names() (names []string) {
	for _, r := range d.Regions {
		names = append(names, r.Name)
	}
	return names
}

// Register registers participants.
func (d *Deployment) Register(ctx context.Context, all ...Participant) error {
	for _, p := range all {
		args := []string{"participant", "set", p.Name, "--account-field", p.AccountField, "--endpoint", strings.Join(p.Endpoints, ",")}
		if p.Placement != "" {
			args = append(args, "--placement", p.Placement)
		}
		if err := d.setUp(ctx, args...); err != nil {
			return fmt.Errorf("register %s: %w", p.Name, err)
		}
	}
	return nil
}

// Run is Output for a lockstep command on this deployment.
func (d *Deployment) Run(ctx context.Context, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, d.program("lockstep"), slices.Concat(args, []string{"--context", d.File})...)
	cmd.Env = append(os.Environ(), d.Env...)
	return output(cmd)
}

// setUp runs a command, and with RepeatCommands until it succeeds.
func (d *Deployment) setUp(ctx context.Context, args ...string) error {
	for deadline := time.Now().Add(cmp.Or(d.Limit, StartLimit)); ; time.Sleep(200 * time.Millisecond) {
		out, err := d.Run(ctx, args...)
		if err == nil {
			return nil
		}
		if !d.RepeatCommands || time.Now().After(deadline) || ctx.Err() != nil {
			return errors.Join(context.Cause(ctx), fmt.Errorf("%w\n%s", err, out))
		}
	}
}

// Stop stops all nodes, callers first, and returns the errors of Node.Stop.
func (d *Deployment) Stop() error {
	var coordinators, services, others []*Node
	for _, r := range d.Regions {
		coordinators = append(coordinators, r.Coordinators...)
		others = append(others, r.Broker)
		for _, s := range r.Services {
			services = append(services, s.Node)
			others = append(others, s.application)
		}
	}
	// The members are killed, because each would spend seconds looking for another to lead.
	return errors.Join(each(coordinators, (*Node).Stop), each(services, (*Node).Stop), each(others, (*Node).Stop), each(d.Arbiter, (*Node).Close))
}

// each calls f concurrently for the nodes that are not nil.
func each(nodes []*Node, f func(*Node) error) error {
	errs := make([]error, len(nodes))
	var all sync.WaitGroup
	for i, n := range nodes {
		if n != nil {
			all.Go(func() { errs[i] = f(n) })
		}
	}
	all.Wait()
	return errors.Join(errs...)
}
