// Command lockstep-participants serves the reference participants of a payment over HTTP: buyers' accounts behind one
// database and barrier, merchants and points behind another.
//
// Its law: the program holds no state; what it answered is in the databases, and it may be killed at any instant. It is
// tested as a whole, by HTTP, with restarts in between.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/alecthomas/kong"

	"github.com/lockstep-tx/lockstep/participants/payer"
	"github.com/lockstep-tx/lockstep/region/atomicfile"
	"github.com/lockstep-tx/lockstep/region/timerslack"
)

func main() {
	if err := timerslack.Relax(); err != nil {
		slog.Debug("the process will use more CPU time", "err", err)
	}
	os.Exit(run(context.Background(), os.Args[1:], os.Stdout, os.Stderr))
}

type cli struct {
	Payments         paymentsCmd   `cmd:"" group:"Take payments:" help:"Serve balance, card, WeChat Pay and Alipay payments, with messages, day end and settlement."`
	SimulateChannels simulateCmd   `cmd:"" group:"Take payments:" help:"Simulate two card acquirers, WeChat Pay and Alipay on loopback."`
	Statement        statementCmd  `cmd:"" group:"Take payments:" help:"Download a payment channel's statement for one day. Exits with 3 if the day had no transactions, and with 4 if the statement is not ready."`
	SigningKey       signingKeyCmd `cmd:"" group:"Take payments:" help:"Create a file for --signing-key unless it exists, and print its public key."`

	Sidecar sidecarCmd `cmd:"" group:"Run your own service:" help:"Run your own table active-active, for an application in any language."`
	Table   tableCmd   `cmd:"" group:"Run your own service:" help:"Prepare an existing table for the sidecar."`
	Check   checkCmd   `cmd:"" group:"Run your own service:" help:"Check a participant in any language: repeated, late and stale calls, races, and conservation of money."`

	Migrate migrateCmd `cmd:"" group:"Install and upgrade:" help:"Create or upgrade the tables, so that the service can run with only data privileges."`
	Import  importCmd  `cmd:"" group:"Install and upgrade:" help:"Copy a stopped single-region service's accounts and orders into the payment service."`
	Version versionCmd `cmd:"" group:"Install and upgrade:" help:"Print the version."`

	Serve   serveCmd   `cmd:"" group:"Older services; use payments for a new deployment:" help:"Serve the older buyer, merchant and points participants."`
	Gateway gatewayCmd `cmd:"" group:"Older services; use payments for a new deployment:" help:"Serve the older gateway, which takes only card, WeChat Pay and Alipay payments."`
	Wallet  walletCmd  `cmd:"" group:"Older services; use payments for a new deployment:" help:"Serve the older replicated wallet, which the chaos suite also uses."`
	Pay     payCmd     `cmd:"" group:"Older services; use payments for a new deployment:" help:"Send payments to the older serve command with DTM's Go SDK. Reads orders as JSON lines from standard input and prints one result per line."`
}

type payCmd struct {
	DTM          string `name:"dtm" help:"DTM's base URL at the coordinator, http://HOST:PORT/api/dtmsvr." required:""`
	Participants string `help:"Base URL of the participants." required:""`
}

// Run pays until standard input ends.
func (c *payCmd) Run() error {
	return payer.Payer{DTM: c.DTM, Participants: c.Participants}.Serve(os.Stdin, os.Stdout)
}

type serveCmd struct {
	Listen        string        `help:"Address to listen on. An address off loopback requires --tls-cert." default:"127.0.0.1:0"`
	DB            []string      `help:"Database of all participants: postgres://USER:PASSWORD@HOST:PORT/NAME, mysql://…, or sqlite:DIR, which is created if necessary. With --replicated, repeat it to spread the accounts over several databases, always in the same order." name:"db" sep:"none"`
	DBFile        dbFileFlag    `embed:""`
	DBBuyer       string        `help:"Separate database for the buyers. A path without a scheme is a SQLite file." name:"db-buyer"`
	DBMerchant    string        `help:"Separate database for merchants, stock, points and payments." name:"db-merchant"`
	Coordinator   string        `help:"gRPC address of a coordinator. Enables the payment API at /v1. Requires a fixed port in --listen, or --base-url."`
	BaseURL       string        `help:"URL at which the coordinator reaches this program. Defaults to the listen address." name:"base-url"`
	Clean         []string      `help:"Admin URLs of all the region's coordinators. Enables hourly deletion of expired barrier rows." placeholder:"URL"`
	PortFile      string        `help:"Write the listening port to this file once it is served." type:"path"`
	AllowUnfenced bool          `help:"Accept confirms and cancels without an epoch, as DTM's server sends them."`
	DrainLimit    time.Duration `help:"How long to wait for calls in progress after SIGTERM." default:"10s"`
	Replicated    bool          `help:"Run the payment service active-active, with its own databases in each region. See docs/payments.md."`
	Participant   string        `help:"With --replicated: the name under which the service is registered. It must never change." default:"payments"`
	Schema        string        `help:"With --replicated: schema of the barrier's tables. Regions that share a MySQL or MariaDB server need one each." name:"barrier-schema" placeholder:"NAME"`
	TargetLatency time.Duration `help:"With --replicated: under overload, refuse with 503 the requests that would take longer than about this time. 0 admits all requests." default:"1.5s"`

	Listener listenerFlags    `embed:""`
	Upstream coordinatorFlags `embed:""`
}

// Validate requires databases, and authentication off loopback.
func (c *serveCmd) Validate() error {
	if err := c.validateReplicated(); err != nil {
		return err
	}
	if c.lastDB() == "" && (c.DBBuyer == "" || c.DBMerchant == "") {
		return errors.New("no database: give --db, or --db-buyer and --db-merchant")
	}
	host, port, err := net.SplitHostPort(c.Listen)
	if err != nil {
		return fmt.Errorf("--listen: %w", err)
	}
	if c.Coordinator != "" && c.BaseURL == "" && port == "0" && !c.Replicated {
		return fmt.Errorf("--coordinator with --listen %s: give a port, or --base-url: the coordinator keeps calling a payment's original address, even after this program restarts", c.Listen)
	}
	if err := c.Listener.validate(c.Listen); err != nil {
		return err
	}
	if c.Coordinator != "" && c.BaseURL == "" && !c.Replicated && (host == "" || net.ParseIP(host).IsUnspecified()) {
		return fmt.Errorf("--coordinator with --listen %s requires --base-url, the address at which coordinators reach this service", c.Listen)
	}
	if c.Listener.Cert != "" && strings.HasPrefix(c.BaseURL, "http://") {
		return errors.New("--base-url must use https:// with --tls-cert")
	}
	return c.Upstream.validate(c.Coordinator, c.Clean)
}

func run(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	ctx, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
	defer stop()
	var c cli
	code := -1
	parser, err := kong.New(&c, kong.Name("lockstep-participants"), kong.Writers(stdout, stderr), kong.Exit(func(n int) { code = n }),
		kong.Description("Runs Lockstep's payment service, or a sidecar for a service of your own."), kong.ConfigureHelp(kong.HelpOptions{Compact: true}),
		kong.BindTo(ctx, (*context.Context)(nil)),
		kong.Bind(slog.New(slog.NewTextHandler(stderr, nil))), kong.BindTo(stdout, (*io.Writer)(nil)))
	if err != nil {
		fmt.Fprintln(stderr, "lockstep-participants:", err)
		return 1
	}
	parsed, err := parser.Parse(args)
	switch {
	case code >= 0: // --help was printed
		return code
	case err != nil:
		fmt.Fprintln(stderr, "lockstep-participants:", err)
		return 2
	}
	err = parsed.Run()
	var exit exitError
	switch {
	case err == nil:
		return 0
	case errors.As(err, &exit):
		// Kong wraps what a command returns; what is left beside the code is to be said.
		if text := strings.TrimSpace(strings.TrimSuffix(err.Error(), exit.Error())); text != "" {
			fmt.Fprintln(stderr, "lockstep-participants:", text)
		}
		return int(exit)
	}
	fmt.Fprintln(stderr, "lockstep-participants:", err)
	return 1
}

// Run serves until ctx ends and returns when open calls have ended.
func (c *serveCmd) Run(ctx context.Context, log *slog.Logger) (err error) {
	if err := errors.Join(c.Listener.load(log), c.Upstream.load(log)); err != nil {
		return err
	}
	set := settings{buyer: c.address(c.DBBuyer, "buyer"), merchant: c.address(c.DBMerchant, "merchant"), allowUnfenced: c.AllowUnfenced, log: log}
	if err := makeDirectories(c.DB); err != nil {
		return err
	}
	if c.Replicated {
		return c.runReplicated(ctx, log)
	}
	if err := checkMode(ctx, false, set.merchant); err != nil {
		return err
	}
	s, err := open(ctx, set)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	l, err := net.Listen("tcp", c.Listen)
	if err != nil {
		return err
	}
	if c.Coordinator != "" {
		cl, err := c.Upstream.dial(c.Coordinator)
		if err != nil {
			return errors.Join(err, l.Close())
		}
		defer cl.Close()
		defer runInBackground(ctx, func(ctx context.Context) { warnIfRegional(ctx, cl, log) })()
		base := c.BaseURL
		if base == "" && c.Listener.Cert != "" {
			base = "https://" + c.Listen // The certificate may have the host's name and not its address.
		} else if base == "" {
			base = "http://" + l.Addr().String()
		}
		s.pay(cl, strings.TrimSuffix(base, "/"))
	}
	stop := s.background(ctx, &c.Upstream, c.Clean)
	defer stop()
	return c.serve(ctx, l, s.handler(), log)
}

// serve answers requests until ctx ends, then drains them.
func (c *serveCmd) serve(ctx context.Context, l net.Listener, handler http.Handler, log *slog.Logger) error {
	srv, served := c.Listener.start(l, handler)
	port := l.Addr().(*net.TCPAddr).Port
	if c.PortFile != "" {
		if err := writeFile(c.PortFile, strconv.Itoa(port)+"\n"); err != nil {
			return errors.Join(err, srv.Close())
		}
		defer os.Remove(c.PortFile)
	}
	log.Info("serving", "addr", l.Addr().String())
	select {
	case err := <-served:
		return err
	case <-ctx.Done():
	}
	dctx, cancel := context.WithTimeoutCause(context.WithoutCancel(ctx), c.DrainLimit, errors.New("open calls did not end within --drain-limit"))
	defer cancel()
	if err := srv.Shutdown(dctx); err != nil {
		return errors.Join(context.Cause(dctx), srv.Close())
	}
	log.Info("drained")
	return nil
}

// lastDB is the --db that applies without --replicated.
func (c *serveCmd) lastDB() string {
	if len(c.DB) == 0 {
		return ""
	}
	return c.DB[len(c.DB)-1]
}

// partOf returns the address of a named database in a value of --db, which for SQLite is a directory.
func partOf(db, name string) string {
	if dir, ok := strings.CutPrefix(db, "sqlite:"); ok {
		return "sqlite:" + filepath.Join(dir, name+".db")
	}
	return db
}

// address completes a database's address: its own, or a part of --db; a path without a scheme is a SQLite file.
func (c *serveCmd) address(own, name string) string {
	switch {
	case own == "":
		return partOf(c.lastDB(), name)
	case !strings.Contains(own, ":"):
		return "sqlite:" + own
	}
	return own
}

// writeFile makes file appear complete or not at all.
func writeFile(file, content string) error { return atomicfile.WritePrivate(file, content) }
