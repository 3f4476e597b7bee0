// Package sidecar runs package replicated for an application in any language (docs/sidecar.md).
//
// A file names the team's table. The file or the application turns each payload into a plan, and the SDK commits that plan with
// the barrier in one local transaction. The package adds no protocol of its own: holds, replication, handover, failover and
// drift repair are the SDK's.
package sidecar

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/internal/firstn"
	"github.com/lockstep-tx/lockstep/participants/replicated"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
)

// Coordinator is the part of client.Client that the sidecar uses.
type Coordinator interface {
	Execute(ctx context.Context, t client.Tx, until client.Until) (client.State, error)
	Read(ctx context.Context, request *client.ReadRequest) ([]*client.AccountValue, error)
}

// Options are the settings that differ between deployments of one file.
type Options struct {
	// Name is the participant's in the registry.
	Name string
	// App replaces the file's key app.
	App          string
	CreateTables bool
	// CheckEveryPosting is replicated.Table.CheckEveryPosting.
	CheckEveryPosting bool
	// Coordinator may be nil. The sidecar then closes no accounts, and reads only those whose home is here.
	Coordinator Coordinator
	Log         *slog.Logger
}

// Sidecar is one process. It is safe for concurrent use.
type Sidecar struct {
	Options
	config      *Config
	table       table
	rules       rules
	participant *branch.Participant
	accounts    *replicated.Accounts[state]
	application *application // nil if the file has every plan
	promises    promises
	homes       homeHistory
	metrics     *metrics
}

// Open checks the tables against the file, creates Lockstep's own, and registers the branches with p.
func Open(ctx context.Context, c *Config, p *branch.Participant, o Options) (_ *Sidecar, err error) {
	db, dialect := p.Barrier().DB(), sqldb.Dialect{Dialect: p.Barrier().Dialect()}
	s := &Sidecar{Options: o, config: c, table: table{Config: c, dialect: dialect}, rules: rules{Config: c}, participant: p, promises: promises{db, dialect}}
	switch address, name := cmp.Or(o.App, c.App), c.needsApp(); {
	case address != "":
		if s.application, err = newApplication(address); err != nil {
			return nil, err
		}
	case name != "":
		return nil, fmt.Errorf("branches.%s: it has no plan in the file, so the key app or the flag --app is required", name)
	}
	if o.CreateTables {
		if err := s.table.create(ctx, db); err != nil {
			return nil, err
		}
	}
	if s.rules.capacity, err = s.table.inspect(ctx, db); err != nil {
		return nil, err
	}
	if err := s.promises.migrate(ctx); err != nil {
		return nil, fmt.Errorf("create the table %s: %w", PromiseTable, err)
	}
	if err := s.homes.note(ctx, p.Barrier()); err != nil {
		return nil, err
	}
	accounts := s.table.replicated(s.rules)
	accounts.Conserved, accounts.StrictTries = c.quantities(), true
	accounts.CheckEveryPosting = o.CheckEveryPosting
	if s.accounts, err = replicated.New(ctx, p, accounts); err != nil {
		return nil, err
	}
	for name := range c.Branches {
		replicated.Handle(s.accounts, name, s.rules.branch())
	}
	replicated.Handle(s.accounts, closeBranch, s.rules.closing())
	s.metrics = newMetrics(db)
	p.OfferPlans(s.plan)
	p.ReportInvariants(s.invariants)
	return s, nil
}

// Run does the background work until ctx ends.
func (s *Sidecar) Run(ctx context.Context) {
	expiry, homes := time.NewTicker(time.Minute), time.NewTicker(promiseLifetime)
	defer expiry.Stop()
	defer homes.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-homes.C:
			if err := s.homes.note(ctx, s.participant.Barrier()); err != nil && ctx.Err() == nil {
				s.Log.Warn("unregistered tries stay admitted for accounts that have moved; retrying later", "err", err)
			}
		case now := <-expiry.C:
			if err := s.promises.expire(ctx, now); err != nil && ctx.Err() == nil {
				s.Log.Warn("expired plans were not deleted; retrying in a minute", "err", err)
			}
		}
	}
}

// invariants gives drift scans the rows that are beyond a bound or have two values.
func (s *Sidecar) invariants(ctx context.Context, _ func(string) bool) (branch.Invariants, error) {
	const maxReported = 100
	faulty := firstn.New[string](maxReported)
	err := s.table.scan(ctx, barrier.Reading(s.participant.Barrier().DB()), "", nil, func(id string, row state) {
		if found := s.rules.violations(row); len(found) > 0 {
			faulty.Add(id, "account "+id+": "+strings.Join(found, "; "))
		}
	})
	violations := maps.Collect(faulty.All())
	if n := faulty.Omitted(); n > 0 {
		violations["more accounts"] = fmt.Sprintf("%d more accounts are beyond a bound or have two values", n)
	}
	return branch.Invariants{Violations: violations}, err
}
