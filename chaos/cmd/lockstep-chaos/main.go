// Command lockstep-chaos makes faults: it runs the chaos suite on real processes, cuts links between regions, and plants
// drift in participants' databases.
//
// Nothing of the product imports it; tests and the demo run it as a process.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/alecthomas/kong"

	"github.com/lockstep-tx/lockstep/chaos/netproxy"
	"github.com/lockstep-tx/lockstep/chaos/report"
	"github.com/lockstep-tx/lockstep/chaos/seed"
	"github.com/lockstep-tx/lockstep/chaos/syncfs"
	"github.com/lockstep-tx/lockstep/deploy/local/web"
)

func main() {
	syncfs.Child()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	os.Exit(run(ctx, os.Args[1:], os.Stdout, os.Stderr))
}

type cli struct {
	Init initCmd `cmd:"" group:"Test your own participant:" help:"Write a topology file and a CI job for your own participant. Never overwrites a file."`
	CI   ciCmd   `cmd:"" group:"Test your own participant:" name:"ci" help:"Take the participants of a topology file through kills, repeated calls, a partition, a handover and a failover. Exits with 1 on a violation, 2 on invalid input, 3 if inconclusive, and 4 on its own error."`

	Check checkCmd `cmd:"" group:"Investigate a failed run:" help:"Run the checkers again on a run's stored evidence."`
	simCommands
	paymentCommands

	Run     runCmd     `cmd:"" group:"Test Lockstep itself:" help:"Inject faults into real processes under load, then run the checkers. Exits with 1 on a violation, 3 if inconclusive, and 4 on its own error."`
	List    listCmd    `cmd:"" group:"Test Lockstep itself:" help:"List the scenarios and the checkers that each one exercises."`
	Conform conformCmd `cmd:"" group:"Test Lockstep itself:" help:"Replay a chaos build's recorded state transitions through the state machine. Exits with 1 at the first difference."`
	DTM     dtmCmd     `cmd:"" group:"Test Lockstep itself:" name:"dtm" help:"Run the suite against DTM's servers. Exits with 1 if the results differ from docs/reference/dtm-under-test.md."`

	Proxy     proxyCmd `cmd:"" group:"Inject a fault by hand:" help:"Run a TCP proxy whose links can be partitioned."`
	Cut       cutCmd   `cmd:"" group:"Inject a fault by hand:" help:"Partition links of a running proxy."`
	Heal      healCmd  `cmd:"" group:"Inject a fault by hand:" help:"Restore links of a running proxy."`
	Status    linksCmd `cmd:"" group:"Inject a fault by hand:" help:"Show a running proxy's links and their traffic."`
	SeedDrift seedCmd  `cmd:"" group:"Inject a fault by hand:" help:"Inject drift directly into a participant's database."`
	Poke      pokeCmd  `cmd:"" group:"Inject a fault by hand:" help:"Run one SQL statement on a participant's database."`

	Doctor  doctorCmd  `cmd:"" group:"Check this installation:" help:"Check which of the suite's requirements this machine meets."`
	Version versionCmd `cmd:"" group:"Check this installation:" help:"Print the version."`
}

func run(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	var c cli
	code := -1
	parser, err := kong.New(&c, kong.Name("lockstep-chaos"), kong.Writers(stdout, stderr), kong.Exit(func(n int) { code = n }),
		kong.Description("Injects faults into Lockstep and its participants, and checks that no money is lost. To test your own service in CI, start with lockstep-chaos init."),
		kong.ConfigureHelp(kong.HelpOptions{Compact: true}), kong.BindTo(ctx, (*context.Context)(nil)), kong.BindTo(stdout, (*io.Writer)(nil)))
	if err != nil {
		fmt.Fprintln(stderr, "lockstep-chaos:", err)
		return report.ExitHarness
	}
	parsed, err := parser.Parse(args)
	switch {
	case code >= 0: // --help was printed
		return code
	case err != nil:
		fmt.Fprintln(stderr, "lockstep-chaos:", err)
		fmt.Fprintln(stderr, "next: lockstep-chaos --help")
		return exitUsage
	}
	if err := parsed.Run(); err != nil {
		var exit exitError
		if errors.As(err, &exit) {
			return int(exit)
		}
		fmt.Fprintln(stderr, "lockstep-chaos:", err)
		if usage := (usageError{}); errors.As(err, &usage) {
			fmt.Fprintln(stderr, "next: lockstep-chaos --help")
			return exitUsage
		}
		return report.ExitHarness // 1 says that a promise was broken, and this says nothing of the product
	}
	return 0
}

const exitUsage = 2

// usageError is what whoever called it can set right; nothing was run.
type usageError struct{ error }

func (e usageError) Unwrap() error { return e.error }

type proxyCmd struct {
	Control string   `help:"Address of the control API. Must be loopback." required:"" placeholder:"HOST:PORT"`
	Route   []string `help:"A link that forwards LISTEN to TO. If its name ends in /kafka, the addresses in Kafka's metadata are rewritten." required:"" placeholder:"NAME=LISTEN>TO" sep:"none"`
}

// routes reads --route.
func (c *proxyCmd) routes() ([]netproxy.Route, error) {
	var out []netproxy.Route
	for _, text := range c.Route {
		name, rest, ok := strings.Cut(text, "=")
		listen, to, ok2 := strings.Cut(rest, ">")
		if !ok || !ok2 || name == "" {
			return nil, fmt.Errorf("--route %q: write NAME=LISTEN>TO", text)
		}
		out = append(out, netproxy.Route{Name: name, Listen: listen, To: to, Kafka: strings.HasSuffix(name, "/kafka")})
	}
	return out, nil
}

// Run carries until ctx ends.
func (c *proxyCmd) Run(ctx context.Context) error {
	routes, err := c.routes()
	if err != nil {
		return err
	}
	if host, _, err := net.SplitHostPort(c.Control); err != nil || !net.ParseIP(host).IsLoopback() {
		return fmt.Errorf("--control %s: only a loopback address will do: who reaches it can cut links (%w)", c.Control, err)
	}
	set, err := netproxy.OpenAll(routes)
	if err != nil {
		return err
	}
	srv := &http.Server{Addr: c.Control, Handler: set.Handler(), ReadHeaderTimeout: 10 * time.Second}
	done := make(chan error, 1)
	go func() { done <- srv.ListenAndServe() }()
	select {
	case err := <-done:
		return errors.Join(err, set.Close())
	case <-ctx.Done():
		return errors.Join(srv.Close(), set.Close())
	}
}

// controlled is what the commands that speak to a proxy share.
type controlled struct {
	Control string `help:"Address of the proxy's control API." required:"" placeholder:"HOST:PORT"`
	Route   string `help:"Link name or name prefix. Defaults to all links." placeholder:"NAME"`
}

func (c *controlled) call(ctx context.Context, out io.Writer, method, path string, q url.Values) error {
	q.Set("route", c.Route)
	raw, err := web.Request{Method: method, URL: "http://" + c.Control + path + "?" + q.Encode()}.Read(ctx)
	if err != nil {
		return err
	}
	_, err = out.Write(raw)
	return err
}

type cutCmd struct {
	controlled
	Way string `help:"drop discards traffic; refuse closes connections." enum:"drop,refuse" default:"drop"`
}

// Run cuts.
func (c *cutCmd) Run(ctx context.Context, out io.Writer) error {
	return c.call(ctx, out, http.MethodPost, "/cut", url.Values{"way": {c.Way}})
}

type healCmd struct{ controlled }

// Run heals.
func (c *healCmd) Run(ctx context.Context, out io.Writer) error {
	return c.call(ctx, out, http.MethodPost, "/heal", url.Values{})
}

type linksCmd struct{ controlled }

// Run shows.
func (c *linksCmd) Run(ctx context.Context, out io.Writer) error {
	return c.call(ctx, out, http.MethodGet, "/status", url.Values{})
}

type dbFlag struct {
	DB string `help:"The participant's database: sqlite:FILE, postgres://… or mysql://…" name:"db" required:"" placeholder:"ADDRESS"`
}

type seedCmd struct {
	dbFlag
	Class   string `help:"D01 undoes a confirm (--gid, --branch). D06 alters an account's counter (--account, --delta)." required:"" enum:"D01,D06"`
	Gid     string `help:"Transaction whose confirm is lost."`
	Branch  string `help:"Branch whose confirm is lost."`
	Account string `help:"Account whose counter is altered."`
	Delta   int64  `help:"Size of the change, in minor units."`
}

// Validate wants what the class needs.
func (c *seedCmd) Validate() error {
	switch {
	case c.Class == string(seed.D01) && (c.Gid == "" || c.Branch == ""):
		return errors.New("--class D01 needs --gid and --branch")
	case c.Class == string(seed.D06) && (c.Account == "" || c.Delta == 0):
		return errors.New("--class D06 needs --account and --delta")
	}
	return nil
}

// Run plants, and prints what it did as JSON.
func (c *seedCmd) Run(ctx context.Context, out io.Writer) (err error) {
	db, d, err := seed.Open(ctx, c.DB)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	var p seed.Planted
	if c.Class == string(seed.D01) {
		p, err = seed.Confirm(ctx, db, d, c.Gid, c.Branch)
	} else {
		p, err = seed.Counter(ctx, db, d, c.Account, c.Delta)
	}
	if err != nil {
		return err
	}
	return json.NewEncoder(out).Encode(p)
}

type pokeCmd struct {
	dbFlag
	SQL string `help:"The statement." name:"sql" required:""`
}

// Run runs it.
func (c *pokeCmd) Run(ctx context.Context, out io.Writer) (err error) {
	db, _, err := seed.Open(ctx, c.DB)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	n, err := seed.Poke(ctx, db, c.SQL)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(out, "%d rows changed\n", n)
	return err
}
