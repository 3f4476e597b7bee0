// Package bed is two regions on one machine for measurements: all processes of each on a core of its own, and what one sends
// the other, and both the arbiter, held back by proxies for half of a round trip.
package bed

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/bench/proc"
	"github.com/lockstep-tx/lockstep/deploy/local"
)

// Config of a bed.
type Config struct {
	// RTT is the round trip between the regions, and to the arbiter.
	RTT time.Duration
	// Kafka is "embedded" for a broker of ours per region, else Brokers is Apache Kafka of both, with a comma; one is used by both.
	Kafka, Brokers string
	// Dir is where the run's directory is made, Bin where the programs are.
	Dir, Bin string
	// Idle adds, for each region, participants that do nothing and a plain coordinator without regions, on the same core.
	Idle bool
	// Keep leaves the logs.
	Keep bool
	// Direct omits the proxies and leaves the processes on all cores, as a single coordinator would run. It ignores RTT.
	Direct bool
	// ThreeArbiters gives the arbiter three members. It requires Direct.
	ThreeArbiters bool
	// Flags, if not nil, are added to the regions' coordinators. The pointer keeps Config comparable.
	Flags *[]string
}

// Region is one region's processes, all of them on one core.
type Region struct {
	Name   string
	File   string // its view of the deployment: the other region is behind the delay
	HTTP   string
	GRPC   string
	Admin  string
	Wallet string // base of the wallets' URLs
	// Journal is the URL of the coordinator's journal.
	Journal string
	// Noop and PlainGRPC are those of Config.Idle.
	Noop, PlainGRPC string

	own local.Region // what dies with it
}

// Kill ends everything of the region at once; an Apache Kafka that was given is not the bed's.
func (r *Region) Kill() { r.own.Kill() }

// Coordinator returns the region's coordinator.
func (r *Region) Coordinator() *proc.Process { return r.own.Coordinators[0].Process() }

// Bed is the two regions, east and west.
type Bed struct {
	Regions [2]*Region
	// Arbiter is its client address, behind the delay.
	Arbiter string
	// Preferred says that each region's own Kafka runs before what it shares a core with (nice -10, which wants the right to).
	Preferred bool

	launcher *local.Deployment
	o        Config
	dir      string
	failed   bool // it has not come up: the logs say why
	undo     []func() error
}

// New starts a bed. The caller closes it, also after an error.
func New(ctx context.Context, o Config) (*Bed, error) {
	b := &Bed{o: o}
	err := b.open(ctx)
	b.failed = err != nil
	return b, err
}

// PIDs lists the processes of the arbiter and the regions.
func (b *Bed) PIDs() (pids []int) {
	for _, n := range slices.Concat(b.launcher.Arbiter, b.Regions[0].own.Nodes(), b.Regions[1].own.Nodes()) {
		pids = append(pids, n.PID())
	}
	return pids
}

func (b *Bed) defers(f func() error) { b.undo = append(b.undo, f) }

// Close ends every process by its pid and removes the directory, unless that is to be kept or says why New failed.
func (b *Bed) Close() {
	for i := len(b.undo) - 1; i >= 0; i-- {
		if err := b.undo[i](); err != nil {
			fmt.Fprintln(os.Stderr, "bench: clean up:", err)
		}
	}
}

// listener is the process that listens at an address.
func listener(addr string) (pid int, err error) {
	_, port, err := net.SplitHostPort(addr)
	if err != nil {
		return 0, err
	}
	n, err := strconv.Atoi(port)
	if err != nil {
		return 0, err
	}
	if pid, err = proc.ListenerPID(n); err != nil {
		err = fmt.Errorf("kafka at %s: %w", addr, err)
	}
	return pid, err
}

// pin puts the region's own Kafka on its core too.
func pin(addr string, core int) error {
	pid, err := listener(addr)
	if err != nil {
		return err
	}
	if out, err := exec.Command("taskset", "-a", "-c", "-p", strconv.Itoa(core), strconv.Itoa(pid)).CombinedOutput(); err != nil {
		return fmt.Errorf("kafka at %s: taskset: %w: %s", addr, err, out)
	}
	return nil
}

// prefer lets a Kafka's threads run before others': it has hosts of its own elsewhere, and here it shares a core with the coordinator
// and the load.
func prefer(addr string) error {
	pid, err := listener(addr)
	if err != nil {
		return err
	}
	tasks, err := os.ReadDir(fmt.Sprintf("/proc/%d/task", pid))
	for _, t := range tasks {
		tid, terr := strconv.Atoi(t.Name())
		if terr == nil {
			terr = syscall.Setpriority(syscall.PRIO_PROCESS, tid, brokerNice)
		}
		if terr != nil && !errors.Is(terr, syscall.ESRCH) {
			err = errors.Join(err, terr)
		}
	}
	return errors.Join(err, preferSession(pid))
}

// preferSession does the same for the whole session of a process: where Linux shares processors between sessions first
// (autogroups), a thread's own nice value counts only among those of its session.
func preferSession(pid int) error {
	f, err := os.OpenFile(fmt.Sprintf("/proc/%d/autogroup", pid), os.O_WRONLY, 0)
	if errors.Is(err, os.ErrNotExist) {
		return nil // a kernel without them
	}
	if err != nil {
		return err
	}
	_, err = f.WriteString(strconv.Itoa(brokerNice))
	return errors.Join(err, f.Close())
}

const brokerNice = -10

// link gives an address that reaches to with the delay.
func (b *Bed) link(to string) (string, error) {
	if b.o.Direct {
		return to, nil
	}
	d, err := delay("127.0.0.1:0", to, b.o.RTT/2)
	if err != nil {
		return "", err
	}
	b.defers(d.Close)
	return d.l.Addr().String(), nil
}

func (b *Bed) open(ctx context.Context) (err error) {
	if b.dir, err = os.MkdirTemp(b.o.Dir, "lockstep-bench-bed-"); err != nil {
		return err
	}
	b.defers(func() error {
		if b.o.Keep || b.failed {
			fmt.Println("kept:", b.dir)
			return nil
		}
		return os.RemoveAll(b.dir)
	})
	a, err := proc.FreeAddrs(30)
	if err != nil {
		return err
	}
	next := func() string { s := a[0]; a = a[1:]; return s }
	d := &local.Deployment{Bin: b.o.Bin, Dir: b.dir, WorkDir: b.dir, CoordinatorsFirst: true}
	b.launcher = d
	members := []local.Member{{Name: "arbiter", Client: next(), Peer: next()}}
	if b.o.ThreeArbiters {
		members = append(members, local.Member{Name: "arbiter2", Client: next(), Peer: next()}, local.Member{Name: "arbiter3", Client: next(), Peer: next()})
	}
	d.Arbiter = d.Members(members...)
	if b.Arbiter, err = b.link(d.Arbiter[0].Addr); err != nil {
		return err
	}
	wallet := local.Participant{Name: "wallet", AccountField: "account"}
	for core, name := range []string{"east", "west"} {
		if err := b.planRegion(name, core, next); err != nil {
			return err
		}
		wallet.Endpoints = append(wallet.Endpoints, name+"="+b.Regions[core].Wallet)
	}
	if err := b.files(ctx, next); err != nil {
		return err
	}
	d.File, d.Participants = b.Regions[0].File, []local.Participant{wallet}
	b.defers(d.Stop)
	return d.Start(ctx)
}

// planRegion describes a region whose processes all run on one core.
func (b *Bed) planRegion(name string, core int, next func() string) error {
	dir, wallet, level := filepath.Join(b.dir, name), next(), "--log-level=warn"
	if b.o.Keep {
		level = "--log-level=info"
	}
	r := &Region{Name: name, File: dir + ".yaml", HTTP: next(), GRPC: next(), Admin: next(), Wallet: "http://" + wallet, Journal: "sqlite:" + filepath.Join(dir, "coordinator", "data", "journal.db")}
	b.Regions[core] = r
	flags := []string{level}
	if b.o.Flags != nil {
		flags = append(flags, *b.o.Flags...)
	}
	own, err := b.launcher.AddRegion(name, local.Addresses{HTTP: r.HTTP, GRPC: r.GRPC, Admin: r.Admin}, next(), r.File, flags...)
	if err != nil {
		return err
	}
	services := map[string]local.Command{"wallet": local.Participants("wallet", "sqlite:"+filepath.Join(dir, "wallet.db"), wallet)}
	if b.o.Idle {
		r.Noop, r.PlainGRPC = next(), next()
		services["participants"] = local.Command{Program: "bench-participants", Args: []string{"-http-addr", r.Noop, "-grpc-addr", next()}, Ready: "http://" + r.Noop + "/counts"}
		services["plain"] = local.Embedded(filepath.Join(dir, "plain"), local.Addresses{HTTP: "127.0.0.1:0", GRPC: r.PlainGRPC, Admin: next()}).With(level)
	}
	for service, command := range services {
		own.Services = append(own.Services, &local.Service{Node: b.launcher.Node(name+"/"+service, command)})
	}
	if !b.o.Direct {
		for _, n := range own.Nodes() {
			n.Spec.Path, n.Spec.Args = "taskset", append([]string{"-c", strconv.Itoa(core), n.Spec.Path}, n.Spec.Args...)
		}
	}
	if b.o.Kafka != "embedded" {
		own.Broker = nil
		own.Kafka, err = b.givenKafka(core)
	}
	r.own = *own
	return err
}

// givenKafka returns a region's Apache Kafka. If the region has its own, that moves to its core.
func (b *Bed) givenKafka(core int) (string, error) {
	all := strings.Split(b.o.Brokers, ",")
	addr := all[min(core, len(all)-1)]
	if len(all) != 2 {
		return addr, nil
	}
	if err := pin(addr, core); err != nil {
		return "", err
	}
	err := prefer(addr)
	b.Preferred = err == nil
	if errors.Is(err, os.ErrPermission) {
		return addr, nil
	}
	return addr, err
}

// files writes each region's view. Kafka names its own address to who asks, so that a proxy has to replace it. One partition is
// what one coordinator per region needs: each further one costs requests to Kafka of its own.
func (b *Bed) files(ctx context.Context, next func() string) (err error) {
	if b.o.Direct {
		view := b.launcher.Topology(nil)
		view.Partitions = 1
		return errors.Join(local.WriteRegionsFile(b.Regions[0].File, view), local.WriteRegionsFile(b.Regions[1].File, view))
	}
	control := next()
	proxy := b.launcher.Node("links", local.Command{Program: "lockstep-chaos", Args: []string{"proxy", "--control", control}, Addr: control})
	for _, r := range b.Regions {
		view := b.launcher.Topology(func(to, kind, addr string) string {
			if to == r.Name {
				return addr
			}
			far, linkErr := b.link(addr)
			err = errors.Join(err, linkErr)
			if kind != "kafka" {
				return far
			}
			front := next()
			proxy.With("--route", fmt.Sprintf("%s-%s/kafka=%s>%s", r.Name, to, front, far))
			return front
		})
		view.Arbiter, view.Partitions = []string{b.Arbiter}, 1
		if err := errors.Join(err, local.WriteRegionsFile(r.File, view)); err != nil {
			return err
		}
	}
	b.defers(proxy.Close)
	return proxy.Start(ctx)
}

// Tool runs lockstep to its end.
func (b *Bed) Tool(ctx context.Context, args ...string) (string, error) {
	out, err := exec.CommandContext(ctx, filepath.Join(b.o.Bin, "lockstep"), args...).CombinedOutput()
	return string(out), err
}
