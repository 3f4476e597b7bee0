package demo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"text/tabwriter"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/coordinator/bench/proc"
	"github.com/lockstep-tx/lockstep/region/topology"
)

// This file is lockstep dev: two regions with default settings and a team's own services, which stay up.

// DevConfig configures Dev.
type DevConfig struct {
	Out io.Writer
	// Lockstep is the path of the program.
	Lockstep string
	// Dir gets the data and the logs. Unless Keep is set or it has data of an earlier run, it is deleted at the end.
	Dir  string
	Keep bool
	// Topology is the file with the team's services, or "".
	Topology string
	// Survive runs the coordinators with --survive region, and gives each region a member of the arbiter.
	Survive bool
	// DB has the values of --db, one on each line: a server's URL, or [SERVICE.]REGION=URL for an existing database.
	DB string
}

var devRegions = regionNames[:2]

type dev struct {
	DevConfig
	services []service
	// sharedStart lets one region at a time create the tables of a shared database.
	sharedStart sync.Mutex

	// mu lets one request at a time lose or return a region.
	mu      sync.Mutex
	state   devState
	arbiter map[string]*process // the running members
	// running has each region's processes, in the order in which they were started.
	running map[string]*[]*process
}

// Dev starts the regions, and serves the requests of AskDev until ctx ends.
func Dev(ctx context.Context, c DevConfig) error { return new(dev).run(ctx, c) }

func (d *dev) run(ctx context.Context, c DevConfig) (err error) {
	d.DevConfig, d.running = c, map[string]*[]*process{}
	if d.services, err = loadServices(c.Topology); err != nil {
		return err
	}
	if d.Dir, err = filepath.Abs(c.Dir); err != nil {
		return err
	}
	var existed bool
	if d.state, existed, err = openDevState(d.Dir); err != nil {
		return err
	}
	if existed && c.Survive && !d.state.Survive {
		return fmt.Errorf("--survive: %s has an arbiter of one member; name another --data-dir", c.Dir)
	}
	d.state.Survive = d.state.Survive || c.Survive
	if err := d.state.assign(d.addressNames()); err != nil {
		return err
	}
	control, err := net.Listen("tcp", d.address("control"))
	if err != nil {
		return fmt.Errorf("another lockstep dev may be using %s: %w", c.Dir, err)
	}
	if err := d.chooseDatabases(ctx); err != nil {
		return errors.Join(fmt.Errorf("--db: %w", err), control.Close())
	}
	defer func() {
		err = errors.Join(err, d.stop())
		err = errors.Join(err, d.cleanUp(context.WithoutCancel(ctx), c.Keep || existed || err != nil))
	}()
	if err := d.start(ctx); err != nil {
		return errors.Join(err, control.Close())
	}
	if err := d.writeEnv(); err != nil {
		return errors.Join(err, control.Close())
	}
	return errors.Join(d.describe(), d.serve(ctx, control))
}

// say keeps the regions running if the output is closed.
func (d *dev) say(format string, args ...any) {
	if _, err := fmt.Fprintf(d.Out, format+"\n", args...); err != nil {
		slog.Warn("a message could not be printed", "err", err)
	}
}

func (d *dev) addressNames() []string {
	names := []string{"control", "arbiter", "arbiter peer"}
	for _, region := range devRegions {
		for _, part := range []string{"http", "grpc", "admin", "kafka"} {
			names = append(names, region+" "+part)
		}
		if d.state.Survive {
			names = append(names, region+"-arbiter", region+"-arbiter peer")
		}
		for _, s := range d.services {
			names = append(names, region+" service "+s.Name, region+" application "+s.Name)
		}
	}
	return names
}

func (d *dev) address(words ...string) string { return d.state.Addresses[strings.Join(words, " ")] }
func (d *dev) regionsFile() string            { return filepath.Join(d.Dir, "regions.yaml") }

// command runs lockstep on this deployment.
func (d *dev) command(ctx context.Context, args ...string) (string, error) {
	return output(ctx, d.Lockstep, append(args, "--context", d.regionsFile())...)
}

func (d *dev) start(ctx context.Context) (err error) {
	file := topology.File{Regions: map[string]topology.Region{}}
	for _, member := range d.arbiterMembers() {
		file.Arbiter = append(file.Arbiter, d.address(member))
	}
	for _, name := range devRegions {
		file.Regions[name] = topology.Region{Grpc: []string{d.address(name, "grpc")}, Admin: []string{"http://" + d.address(name, "admin")}, Kafka: []string{d.address(name, "kafka")}}
		d.running[name] = new([]*process)
	}
	if err := errors.Join(d.state.save(d.Dir), writeYAML(d.regionsFile(), file), os.RemoveAll(filepath.Join(d.Dir, "env"))); err != nil {
		return err
	}
	if err := d.startArbiter(); err != nil {
		return err
	}
	if _, err := d.command(ctx, "region", "init", "--timeout", startLimit.String(), "--regions", strings.Join(devRegions, ",")); err != nil {
		return fmt.Errorf("create the deployment: %w: %s", err, d.arbiter[witnessMember].tail())
	}
	group, groupCtx := errgroup.WithContext(ctx)
	for _, name := range devRegions {
		if name != d.state.Lost {
			group.Go(func() error { return d.startRegion(groupCtx, name) })
		}
	}
	if err := group.Wait(); err != nil || d.state.Lost != "" { // A registration needs every region.
		return err
	}
	if err := d.register(ctx); err != nil {
		return err
	}
	if err := d.adopt(ctx); err != nil || !d.state.Survive {
		return err
	}
	_, err = d.awaitStatus(ctx, "the deployment is protected", isProtected)
	return err
}

// adopt has the first region's services replicate the rows that their tables already have.
func (d *dev) adopt(ctx context.Context) error {
	for _, s := range d.services {
		if s.Adopt == "" {
			continue
		}
		d.say("Adopting the rows of %s", s.Name)
		answer, err := proc.Adopt(ctx, d.endpoint(devRegions[0], "service "+s.Name)+s.Adopt, startLimit)
		if err != nil { // Only the status has the receiver's causes, and the regions are about to stop.
			return errors.Join(fmt.Errorf("%s: %w", s.Name, err), problemsOf(readStatus(ctx, d.endpoint(devRegions[0], "admin"))))
		}
		d.say("Adopted the rows of %s: %s", s.Name, answer)
	}
	return nil
}

func (d *dev) startRegion(ctx context.Context, name string) error {
	dir := filepath.Join(d.Dir, name)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	if err := d.launch(ctx, name, "broker", []string{d.Lockstep, "broker", "--data-dir", filepath.Join(dir, "broker"), "--listen", d.address(name, "kafka")}, accepts(d.address(name, "kafka"))); err != nil {
		return err
	}
	services := make([]*process, len(d.services))
	for i, s := range d.services {
		if err := d.startService(ctx, name, s); err != nil {
			return err
		}
		running := *d.running[name]
		services[i] = running[len(running)-1]
	}
	at := addresses{HTTP: d.address(name, "http"), GRPC: d.address(name, "grpc"), Admin: d.address(name, "admin")}
	flags := []string{"--region", name, "--regions-file", d.regionsFile()}
	if d.state.Survive {
		flags = append(flags, "--survive", "region", "--failback-after", devFailbackAfter.String())
	}
	c, err := startCoordinator(ctx, d.Lockstep, filepath.Join(dir, "coordinator"), at, flags...)
	if err != nil {
		return fmt.Errorf("region %s: %w", name, err)
	}
	*d.running[name] = append(*d.running[name], c.process)
	for i, s := range d.services { // A service may be ready only with its coordinator.
		isReady := func() bool { return ok(ctx, "http://"+d.address(name, "service", s.Name)+s.Ready) }
		if err := services[i].await(ctx, s.Name+"-service in "+name, isReady); err != nil {
			return err
		}
	}
	return nil
}

// startService starts a service after its migration and its application, and waits until it listens.
func (d *dev) startService(ctx context.Context, region string, s service) error {
	values := proc.Placeholders{
		Listen: d.address(region, "service", s.Name), App: d.address(region, "application", s.Name), Coordinator: d.address(region, "grpc"),
		Dir: filepath.Join(d.Dir, region, "service-"+s.Name), Region: region, Participant: s.Name,
	}
	values.DB, values.BarrierSchema = d.database(s, region)
	env, envErr := values.Environment(s.Env)
	application, applicationErr := values.Expand(s.Application)
	command, err := values.Expand(s.Command)
	if err := errors.Join(envErr, applicationErr, err, os.MkdirAll(values.Dir, 0o700)); err != nil {
		return fmt.Errorf("%s: %w", s.Name, err)
	}
	if s.Placement == "shared" {
		d.sharedStart.Lock()
		defer d.sharedStart.Unlock()
	}
	if err := values.Migrate(ctx, s.Migrate, env, filepath.Dir(d.Lockstep), filepath.Join(d.Dir, region, s.Name+"-migrate.log")); err != nil {
		return fmt.Errorf("%s: %w", s.Name, err)
	}
	if len(application) > 0 {
		if err := d.launch(ctx, region, s.Name+"-application", application, accepts(values.App), env...); err != nil {
			return err
		}
	}
	return d.launch(ctx, region, s.Name+"-service", command, accepts(values.Listen), env...)
}

// launch starts one of a region's processes, and waits until it is ready.
func (d *dev) launch(ctx context.Context, region, name string, command []string, ready func() bool, env ...string) error {
	program, err := proc.FindProgram(filepath.Dir(d.Lockstep), command[0])
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	p, err := startWithEnv(env, program, filepath.Join(d.Dir, region, name+".log"), command[1:]...)
	if err != nil {
		return err
	}
	*d.running[region] = append(*d.running[region], p)
	return p.await(ctx, name+" in "+region, ready)
}

func accepts(address string) func() bool {
	return func() bool {
		connection, err := net.Dial("tcp", address)
		return err == nil && connection.Close() == nil
	}
}

func (d *dev) register(ctx context.Context) error {
	for _, s := range d.services {
		var endpoints []string
		for _, region := range devRegions {
			endpoints = append(endpoints, region+"=http://"+d.address(region, "service", s.Name))
		}
		args := []string{"participant", "set", s.Name, "--account-field", s.AccountField, "--endpoint", strings.Join(endpoints, ",")}
		if s.Placement != "" {
			args = append(args, "--placement", s.Placement)
		}
		if _, err := d.command(ctx, args...); err != nil {
			return fmt.Errorf("register %s: %w", s.Name, err)
		}
	}
	return nil
}

// endpoints returns what a team calls in each region: a description, the suffix of a variable, and the name of an address.
func (d *dev) endpoints() [][3]string {
	all := [][3]string{{"HTTP API", "HTTP", "http"}, {"gRPC API", "GRPC", "grpc"}, {"console", "ADMIN", "admin"}}
	for _, s := range d.services {
		all = append(all, [3]string{"lockstep://" + s.Name, "SERVICE_" + s.variable(), "service " + s.Name})
	}
	return all
}

func (d *dev) endpoint(region, name string) string {
	if name == "grpc" {
		return d.address(region, name)
	}
	return "http://" + d.address(region, name)
}

// writeEnv writes the addresses as shell variables. Scripts wait for that file, so it appears only when everything is ready.
func (d *dev) writeEnv() error {
	text := "export LOCKSTEP_REGIONS_FILE=" + shellQuoted(d.regionsFile()) + "\n"
	for _, region := range devRegions {
		for _, e := range d.endpoints() {
			text += fmt.Sprintf("export %s_%s=%s\n", strings.ToUpper(region), e[1], d.endpoint(region, e[2]))
		}
		for _, s := range d.services {
			address, _ := d.database(s, region)
			text += fmt.Sprintf("export %s_DB_%s=%s\n", strings.ToUpper(region), s.variable(), shellQuoted(address))
		}
	}
	return os.WriteFile(filepath.Join(d.Dir, "env"), []byte(text), 0o600)
}

func (s service) variable() string { return strings.ToUpper(strings.ReplaceAll(s.Name, "-", "_")) }

func shellQuoted(text string) string { return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'" }

func (d *dev) describe() error {
	table := tabwriter.NewWriter(d.Out, 0, 0, 3, ' ', 0)
	rows := fmt.Sprintf("\t%s\t%s\n", devRegions[0], devRegions[1])
	for _, e := range d.endpoints() {
		rows += fmt.Sprintf("%s\t%s\t%s\n", e[0], d.endpoint(devRegions[0], e[2]), d.endpoint(devRegions[1], e[2]))
	}
	_, err := io.WriteString(table, rows)
	err = errors.Join(err, table.Flush())
	d.say("\nThese addresses, and the regions file for lockstep commands, are in %s.", filepath.Join(d.Dir, "env"))
	if d.state.Lost != "" {
		d.say("Region %[1]s is still lost. Bring it back with: lockstep dev return %[1]s", d.state.Lost)
	} else {
		d.say("From another shell, try: lockstep dev lose %[1]s, and then: lockstep dev return %[1]s", devRegions[0])
	}
	d.say("Ready. Press Ctrl-C to stop.")
	return err
}

// stop ends the coordinators first. It does not report how a process has ended, because many applications exit with the signal.
func (d *dev) stop() (err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	var regions sync.WaitGroup
	for _, processes := range d.running {
		regions.Go(func() {
			for _, p := range slices.Backward(*processes) {
				if stopErr := p.end(); errors.Is(stopErr, errNotStopped) {
					d.say("%v", stopErr)
				}
			}
		})
	}
	regions.Wait()
	for _, member := range d.arbiter {
		err = errors.Join(err, member.kill())
	}
	return err
}
