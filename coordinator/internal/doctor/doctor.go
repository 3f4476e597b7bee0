// Package doctor checks a coordinator's configuration against the services it names. It changes no data.
package doctor

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/config"
	"github.com/lockstep-tx/lockstep/coordinator/internal/health"
	"github.com/lockstep-tx/lockstep/coordinator/internal/identity"
	"github.com/lockstep-tx/lockstep/coordinator/internal/services"
	"github.com/lockstep-tx/lockstep/coordinator/store/etcdstore"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/journal"
	"github.com/lockstep-tx/lockstep/region/topology"
)

// Level is the outcome of a check.
type Level string

// A warning is a risk. A failure keeps Lockstep from working or from meeting its guarantees.
const (
	OK   Level = "ok"
	Warn Level = "warn"
	Fail Level = "FAIL"
)

// Result is one check. Fix is set unless Level is OK.
type Result struct {
	Check  string `json:"check"`
	Level  Level  `json:"level"`
	Detail string `json:"detail"`
	Fix    string `json:"fix,omitempty"`
}

// serviceTimeout limits the checks of one service.
const serviceTimeout = 20 * time.Second

var discard = slog.New(slog.DiscardHandler)

type report []Result

// expect records a check, which has the given level and fix unless ok is true.
func (r *report) expect(ok bool, level Level, check, detail, fix string) {
	if ok {
		level, fix = OK, ""
	}
	// Drivers put each connection attempt on a line of its own.
	*r = append(*r, Result{check, level, strings.Join(strings.Fields(detail), " "), fix})
}

// require records a check that fails with err, and reports whether it passed.
func (r *report) require(err error, check, detail, fix string) bool {
	if err != nil {
		detail = err.Error()
	}
	r.expect(err == nil, Fail, check, detail, fix)
	return err == nil
}

// Run checks a configuration that has passed config.Check.
func Run(ctx context.Context, c *config.Config) ([]Result, error) {
	c, err := c.WithSecrets()
	if err != nil {
		return nil, err
	}
	var r report
	r.require(c.CheckAdvertised(), "configuration", "valid", "Set --advertise-grpc to an address that the region's other coordinators can reach.")
	r.security(c)
	readable := r.journal(ctx, c)
	var deployment arbiter.Identity
	if c.RegionsFile != "" {
		deployment = r.regions(ctx, c)
		readable = readable && deployment.ID != ""
	}
	if c.Embedded {
		r.expect(true, OK, "etcd", "embedded; it is checked at startup and by /readyz", "")
		return r, nil
	}
	if len(c.EtcdClusters) > 0 {
		err := r.shards(ctx, c, deployment.ID, readable)
		return r, err
	}
	ctx, cancel := context.WithTimeout(ctx, serviceTimeout)
	defer cancel()
	cli, err := services.Etcd(ctx, c)
	if !r.require(err, "etcd connection", strings.Join(c.EtcdEndpoints, ", "), "Check --etcd-endpoints, --etcd-user, --etcd-password-file and --etcd-ca, and that a majority of the members run.") {
		return r, nil
	}
	r.cluster(ctx, "etcd", cli, etcdstore.Prefix, c.EtcdOptions())
	r.require(etcdstore.New(cli, nil).CheckFormat(ctx), "etcd format", "no newer format found", "See docs/upgrading.md.")
	if readable {
		stores := identity.Stores{Config: c, Etcd: cli, Deployment: deployment.ID}
		r.require(stores.Check(ctx), "identity", "etcd and the journal belong to no other region or deployment", "Use this region's own stores; see docs/infrastructure.md#identity.")
		r.journalRows(ctx, c, cli)
	}
	return r, cli.Close()
}

// journal reports whether all of the journal's checks passed.
func (r *report) journal(ctx context.Context, c *config.Config) bool {
	urls, passed := c.JournalAddresses(), true
	for i, url := range urls {
		passed = r.journalDatabase(ctx, health.JournalName(i, len(urls)), url) && passed
	}
	if !passed || len(urls) == 1 {
		return passed
	}
	ctx, cancel := context.WithTimeout(ctx, serviceTimeout)
	defer cancel()
	id, err := journal.ReadIdentityOfAll(ctx, urls)
	if id.Conflict != "" {
		err = errors.New(id.Conflict)
	}
	return r.require(err, "journal databases", "they match their recorded positions and each other", "Correct --journal-databases; see docs/scaling.md.")
}

func (r *report) journalDatabase(ctx context.Context, name, url string) bool {
	ctx, cancel := context.WithTimeout(ctx, serviceTimeout)
	defer cancel()
	passed := true
	for _, d := range journal.Diagnose(ctx, url) {
		level := Warn
		if d.Failed {
			level, passed = Fail, false
		}
		r.expect(!d.Failed && d.Fix == "", level, name+" "+d.Check, d.Detail, d.Fix)
	}
	return passed
}

// regions checks the arbiter and every region's Kafka. It returns the deployment's identity, if it could be read.
func (r *report) regions(ctx context.Context, c *config.Config) arbiter.Identity {
	f, err := topology.Load(c.RegionsFile, c.ArbiterEndpoints...)
	if err == nil && !slices.Contains(f.Names(), c.Region) {
		err = fmt.Errorf("region %q is not one of %v", c.Region, f.Names())
	}
	if !r.require(err, "regions file", c.RegionsFile, "Correct the file or --region.") {
		return arbiter.Identity{}
	}
	r.certificates("arbiter-cert", f.ArbiterCert, f.ArbiterKey, "arbiter-ca", f.ArbiterCa)
	id := r.arbiter(ctx, f, c.Authenticates())
	for _, name := range f.Names() {
		region := f.Regions[name]
		r.certificates(name+" kafka-cert", region.KafkaCert, region.KafkaKey, name+" kafka-ca", region.KafkaCa)
		r.kafka(ctx, c, f, name, id)
	}
	return id
}
