package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/user"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/lockstep-tx/lockstep/coordinator/auth"
	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/coordinator/internal/control"
	"github.com/lockstep-tx/lockstep/coordinator/internal/health"
	"github.com/lockstep-tx/lockstep/coordinator/internal/services"
	"github.com/lockstep-tx/lockstep/coordinator/store/etcdstore"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/topology"
)

// contextFile names the file that says where everything is: it works with a region, its coordinators and Kafka gone.
type contextFile struct {
	Context          string        `help:"The regions file, with the addresses of the arbiter and the regions. Coordinators read the same file as --regions-file." required:"" placeholder:"FILE" env:"LOCKSTEP_REGIONS_FILE"`
	ArbiterEndpoints []string      `help:"Client addresses of the arbiter's members. Overrides the regions file." placeholder:"HOST:PORT"`
	Timeout          time.Duration `help:"How long to wait for a response." default:"10s"`
	TokenInTheClear  bool          `help:"Allow sending the token over http:// to other machines. Anyone on the network path can read and use it." env:"LOCKSTEP_TOKEN_IN_THE_CLEAR"`
}

// here is the flags that name this file and how it is used, for a command to paste.
func (c *contextFile) here() string {
	out := flagOf("context", c.Context)
	if len(c.ArbiterEndpoints) > 0 {
		out += " " + flagOf("arbiter-endpoints", strings.Join(c.ArbiterEndpoints, ","))
	}
	if c.Timeout != 10*time.Second {
		out += " --timeout " + c.Timeout.String()
	}
	if c.TokenInTheClear {
		out += " --token-in-the-clear"
	}
	return out
}

// dryRun is for commands that write.
type dryRun struct {
	DryRun bool   `help:"Run every check and change nothing."`
	Who    string `help:"Note for the audit log. Defaults to the local user name."`
}

// whoFlag is --who as it was given, for a command to paste; "" where it was not.
func whoFlag(name string) string {
	if name == "" {
		return ""
	}
	return " " + flagOf("who", name)
}

// whoOr is who does it, for the audit: the user where nobody was named.
func whoOr(name string) string {
	if name != "" {
		return name
	}
	name = "unknown"
	if u, err := user.Current(); err == nil {
		name = u.Username
	}
	if host, err := os.Hostname(); err == nil {
		name += "@" + host
	}
	return name
}

// opened is the control service for a regions file.
type opened struct {
	*control.Service
	// read is set for read-only commands.
	read reader
}

// requestLimit bounds one request to a coordinator. It is a variable so that a test can show that a failover does not wait for it.
var requestLimit = adminclient.RequestTimeout

// load reads the regions file. The service has no arbiter yet.
func (c *contextFile) load(e *env) (*opened, error) {
	f, err := topology.Load(c.Context, c.ArbiterEndpoints...)
	if err != nil {
		return nil, usageError{err}
	}
	if err := c.mayBear(e, f); err != nil {
		return nil, err
	}
	admin, branch, err := adminclient.Transports(f, slog.New(slog.NewTextHandler(e.err, nil)))
	if err != nil {
		return nil, usageError{fmt.Errorf("regions file %s: %w", c.Context, err)}
	}
	regions := adminclient.New(f, admin, e.getenv("LOCKSTEP_TOKEN"), min(c.Timeout, requestLimit))
	return &opened{Service: &control.Service{File: f, Regions: regions, Branch: branch, Timeout: c.Timeout, AuditReason: e.audit.Reason}}, nil
}

// connect gives the service its arbiter.
func (c *contextFile) connect(e *env, o *opened) (disconnect func(), err error) {
	ctx, cancel := context.WithTimeoutCause(e.ctx, c.Timeout, errors.New("the arbiter did not answer in time"))
	defer cancel()
	cli, err := services.Arbiter(ctx, o.File)
	if health.ReasonOf(err) == health.CertificateExpired {
		message := strings.TrimSuffix(err.Error(), "; "+etcdstore.ErrCertificate.Error()) // The fault is not in this machine's files.
		return nil, reworded{err, "arbiter: " + message + "; renew that member's certificate, or correct this machine's clock"}
	}
	if errors.Is(err, etcdstore.ErrCertificate) || status.Code(err) == codes.PermissionDenied {
		return nil, fmt.Errorf("arbiter: %w (arbiter-ca, arbiter-cert and arbiter-key in %s)", err, c.Context)
	}
	if err != nil {
		return nil, &failure{fmt.Errorf("arbiter: %w", err), "lockstep arbiter --help  # a majority of its members must run"}
	}
	o.Arbiter = arbiter.New(cli, slog.New(slog.NewTextHandler(e.err, nil)))
	o.Arbiter.Caller, err = arbiterCaller(o.File, cli.Username)
	if err := errors.Join(err, cmp.Or(o.Arbiter.CheckFormat(ctx), o.confine(ctx))); err != nil {
		cli.Close()
		return nil, err
	}
	return func() { cli.Close() }, nil
}

// arbiterCaller returns the name with which the CLI authenticates to the arbiter, or "" if it has none.
func arbiterCaller(f *topology.File, user string) (string, error) {
	if f.ArbiterCert == "" {
		return user, nil
	}
	certs, err := auth.LoadCertificates(f.ArbiterCert, f.ArbiterKey, "", slog.New(slog.DiscardHandler))
	if err != nil {
		return "", err
	}
	return cmp.Or(user, certs.Name()), nil
}

// actor is the operator. The arbiter and the regions check its credentials.
func actor(who string) control.Actor { return control.Actor{Name: whoOr(who), Direct: true} }

// with runs a command's work with the regions file and the arbiter open.
func (c *contextFile) with(e *env, work func(*env, *opened) error) error {
	o, err := c.load(e)
	if err != nil {
		return err
	}
	disconnect, err := c.connect(e, o)
	if err != nil {
		return err
	}
	defer disconnect()
	return c.explain(o, work(e, o))
}
