// Package sidecar runs package replicated for an application in any language (docs/sidecar.md).
//
// A file names the team's table. The file or the application turns each payload into a plan, and the SDK commits that plan with
// the barrier in one local transaction. The package adds no protocol of its own: holds, replication, handover, failover and
// drift repair are the SDK's.
package sidecar

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/internal/firstn"
	"github.com/lockstep-tx/lockstep/participants/replicated"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
	"github.com/lockstep-tx/lockstep/region/delay"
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
	// Coordinator may be nil. The sidecar then starts no transactions of its own, and reads only the accounts whose home is here.
	Coordinator Coordinator
	Log         *slog.Logger
}

// Sidecar is one process. It is safe for concurrent use.
type Sidecar struct {
	Options
	config *Config
	// tables has all of the file's tables, and table the first. rows is nil unless the file has the key tables.
	tables      []*table
	table       *table
	rows        *rowPlanner
	ids         idRange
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
	s := &Sidecar{Options: o, config: c, ids: idRange{turn: make(chan struct{}, 1)}, participant: p, promises: promises{db, dialect}}
	for _, own := range c.perTable() {
		s.tables = append(s.tables, &table{config: own, db: db, log: o.Log})
	}
	s.table = s.tables[0]
	if c.hasTables() && o.Coordinator == nil {
		return nil, errors.New("a file with tables requires --coordinator")
	}
	switch address, name := cmp.Or(o.App, c.App), c.needsApp(); {
	case address != "":
		if s.application, err = newApplication(address); err != nil {
			return nil, err
		}
	case name != "":
		return nil, fmt.Errorf("branches.%s: it has no plan in the file, so the key app or the flag --app is required", name)
	}
	if err := s.check(ctx, dialect); err != nil {
		return nil, err
	}
	if err := s.promises.migrate(ctx); err != nil {
		return nil, fmt.Errorf("create the table %s: %w", PromiseTable, err)
	}
	if err := s.homes.note(ctx, p.Barrier()); err != nil {
		return nil, err
	}
	s.metrics = newMetrics(db)
	if err := s.serveAccounts(ctx); err != nil {
		return nil, err
	}
	p.ReportInvariants(s.invariants)
	return s, nil
}

func (s *Sidecar) serveAccounts(ctx context.Context) (err error) {
	c := s.config
	accounts := replicated.Table[state]{Name: c.StoredName(), Conserved: c.quantities(), StrictTries: true, CheckEveryPosting: s.CheckEveryPosting}
	planner, branchOf := s.plan, s.table.branch
	if c.hasTables() {
		set := &tableSet{db: s.table.db, all: s.tables}
		s.rows = &rowPlanner{sidecar: s, tables: set, adoption: &rowAdoption{sidecar: s, tables: set}}
		set.answer = s.rows.adoption.answer
		planner, branchOf = s.rows.plan, set.branch
		accounts.ReadAll, accounts.Projection, accounts.Columns, accounts.Erase = set.readAll, set, set.differences, eraseRow
		// An account that lacks a posting may lack a claim or a child, so it must stop more than debits.
		accounts.OpenOnUse, accounts.RequireComplete = true, true
	} else {
		accounts.ReadAll, accounts.Projection, accounts.Posted, accounts.Erase = s.table.readAll, s.table, s.table.posted, c.erase
		if slices.ContainsFunc(c.columns, func(col *column) bool { return col.key != col.name }) {
			accounts.Columns = s.table.differences
		}
	}
	if s.accounts, err = replicated.New(ctx, s.participant, accounts); err != nil {
		return err
	}
	for _, name := range c.servedBranches() {
		replicated.Handle(s.accounts, name, branchOf(name))
	}
	s.participant.OfferPlans(planner)
	return nil
}

func (s *Sidecar) layout() *layout { return s.table.layout.Load() }

func (s *Sidecar) check(ctx context.Context, d sqldb.Dialect) error {
	var layouts []*layout
	for _, t := range s.tables {
		if s.CreateTables {
			if err := createTables(ctx, t.config, t.db, d); err != nil {
				return err
			}
		}
		l, err := checkedLayout(ctx, t.config, t.db, d, false)
		if err != nil {
			return fmt.Errorf("check table %q: %w", t.config.Table, err)
		}
		layouts = append(layouts, l)
	}
	if err := findingsOf(layouts).refusal(); err != nil {
		return err
	}
	for i, t := range s.tables {
		t.use(layouts[i])
		if err := t.migrate(ctx); err != nil {
			return fmt.Errorf("prepare the tables lockstep_listing and lockstep_replaced: %w", err)
		}
	}
	return nil
}

// use logs the findings that are new.
func (t *table) use(l *layout) {
	before := t.layout.Swap(l)
	for _, f := range l.findings {
		if before == nil || !slices.Contains(before.findings, f) {
			t.log.Warn(f.Text, "severity", f.Severity.String(), "table", l.Table)
		}
	}
}

func (s *Sidecar) refresh(ctx context.Context) (failures error) {
	for _, t := range s.tables {
		failures = errors.Join(failures, t.refresh(ctx))
	}
	return failures
}

// refresh follows a migration. It also takes a layout that would be refused at the start, because the open holds must end.
func (t *table) refresh(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	l, err := readLayout(ctx, t.config, t.db, t.layout.Load().dialect)
	if err != nil {
		return err
	}
	if !l.isUsable {
		return l.findings.refusal()
	}
	t.use(l)
	return nil
}

// refreshInterval is short while the file expects a rename, because calls fail from the rename until the next refresh.
func (c *Config) refreshInterval() time.Duration {
	for _, own := range c.perTable() {
		if slices.ContainsFunc(own.columns, func(col *column) bool { return len(col.SQLNames) > 1 }) {
			return 250 * time.Millisecond
		}
	}
	return 10 * time.Second
}

// Run does the background work until ctx ends.
func (s *Sidecar) Run(ctx context.Context) {
	var jobs sync.WaitGroup
	defer jobs.Wait()
	jobs.Go(func() { s.retryRows(ctx) })
	for _, t := range s.tables {
		if t.config.due != nil {
			jobs.Go(func() { newDueSweep(s, t).run(ctx) })
		}
	}
	expiry, homes := time.NewTicker(time.Minute), time.NewTicker(promiseLifetime)
	defer expiry.Stop()
	defer homes.Stop()
	schema := time.NewTicker(s.config.refreshInterval())
	defer schema.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-schema.C:
			if err := s.refresh(ctx); err != nil && ctx.Err() == nil {
				s.Log.Warn("the table's definition was not taken over; retrying", "err", err)
			}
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

// retryRows writes the waiting rows until ctx ends. It rests longer after a long pass, which leaves the database to payments.
func (s *Sidecar) retryRows(ctx context.Context) {
	const shortestPause, restFactor = time.Second, 4
	for pause := shortestPause; delay.Wait(ctx, pause); {
		began := time.Now()
		err := s.accounts.RetryRows(ctx)
		if err != nil && ctx.Err() == nil && !errors.Is(err, barrier.ErrUntrusted) { // Status reports an untrusted database.
			s.Log.Warn("waiting rows were not written; retrying", "err", err)
		}
		pause = max(shortestPause, restFactor*time.Since(began))
	}
}

// invariants gives drift scans the accounts that are beyond a bound or have two values. Their rows may not show that.
func (s *Sidecar) invariants(ctx context.Context, _ func(string) bool) (branch.Invariants, error) {
	const maxReported = 100
	faulty := firstn.New[string](maxReported)
	err := s.layout().eachPageOfFile(ctx, s.table.db, func(_ *sql.Tx, page recordPage) error {
		for _, a := range page {
			if found := s.violations(a.ID, a.Current); len(found) > 0 {
				faulty.Add(a.ID, "account "+a.ID+": "+strings.Join(found, "; "))
			}
		}
		return nil
	})
	violations := maps.Collect(faulty.All())
	if n := faulty.Omitted(); n > 0 {
		violations["more accounts"] = fmt.Sprintf("%d more accounts are beyond a bound or have two values", n)
	}
	return branch.Invariants{Violations: violations}, err
}

func (s *Sidecar) violations(account string, current state) []string {
	if s.rows == nil {
		return s.layout().violations(current)
	}
	if t, _ := s.rows.tables.find(account); t != nil && current.exists() {
		return t.layout.Load().violations(current)
	}
	return nil
}
