// Package dev is lockstep dev: two regions with default settings and a team's own services, which stay up.
package dev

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

	"github.com/lockstep-tx/lockstep/deploy/local"
	"github.com/lockstep-tx/lockstep/region/atomicfile"
)

// Config configures Run.
type Config struct {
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

var devRegions = []string{"east", "west"}

type dev struct {
	Config
	services []service

	// mu lets one request at a time lose or return a region.
	mu       sync.Mutex
	state    devState
	launcher local.Deployment
}

// Run starts the regions, and serves the requests of Ask until ctx ends.
func Run(ctx context.Context, c Config) error { return new(dev).run(ctx, c) }

func (d *dev) run(ctx context.Context, c Config) (err error) {
	d.Config = c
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
		err = errors.Join(err, os.RemoveAll(d.envFile()))
		d.stop()
		err = errors.Join(err, d.cleanUp(context.WithoutCancel(ctx), c.Keep || existed || err != nil))
	}()
	if err := d.start(ctx); err != nil {
		return errors.Join(err, control.Close())
	}
	if err := d.writeEnv(); err != nil {
		return errors.Join(err, control.Close())
	}
	running, end := context.WithCancel(ctx)
	defer end()
	go d.reportExits(running)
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
func (d *dev) envFile() string                { return filepath.Join(d.Dir, "env") }

func (d *dev) region(name string) *local.Region {
	return d.launcher.Regions[slices.Index(devRegions, name)]
}

func (d *dev) start(ctx context.Context) (err error) {
	if err := errors.Join(d.state.save(d.Dir), os.RemoveAll(d.envFile()), d.plan()); err != nil {
		return err
	}
	if err := d.launcher.Start(ctx); err != nil || d.state.Lost != "" {
		return err
	}
	if err := d.adopt(ctx); err != nil || !d.state.Survive {
		return err
	}
	_, err = d.awaitStatus(ctx, "the deployment is protected", hasAllRegions)
	return err
}

// adopt has the first region's services replicate the rows that their tables already have.
func (d *dev) adopt(ctx context.Context) error {
	for _, s := range d.services {
		if s.Adopt == "" {
			continue
		}
		d.say("Adopting the rows of %s", s.Name)
		answer, err := local.Adopt(ctx, d.endpoint(devRegions[0], "service "+s.Name)+s.Adopt, local.StartLimit)
		if err != nil { // Only the status has the receiver's causes, and the regions are about to stop.
			return errors.Join(fmt.Errorf("%s: %w", s.Name, err), problemsOf(readStatus(ctx, d.endpoint(devRegions[0], "admin"))))
		}
		d.say("Adopted the rows of %s: %s", s.Name, answer)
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
	return atomicfile.WritePrivate(d.envFile(), text)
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
	d.say("\nThese addresses, and the regions file for lockstep commands, are in %s.", d.envFile())
	if d.state.Lost != "" {
		d.say("Region %[1]s is still lost. Bring it back with: lockstep dev return %[1]s", d.state.Lost)
	} else {
		d.say("From another shell, try: lockstep dev lose %[1]s, and then: lockstep dev return %[1]s", devRegions[0])
	}
	d.say("Ready. Press Ctrl-C to stop.")
	return err
}

// stop does not report how a process has ended, because many applications exit with the signal.
func (d *dev) stop() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.launcher.Stop(); errors.Is(err, local.ErrNotStopped) {
		d.say("%v", err)
	}
}
