// Package reconcile finds records of one fact that disagree, names them, and repairs what has an authority.
//
// The law it keeps (G9): a finding is made only of what is closed: a record whose events this journal has applied, an
// effect that was applied here; lag is no drift. A repair follows authority (the record that its chain proves, the decision
// for the effect, the entries for the counters where they are what the transfers of the same book say; for
// participants/replicated, the home for a replica) and never the later clock; where there is none, or two, the finding is quarantined for a person. Every
// repair can be repeated.
//
// Tier 1 compares the heads of chains, tier 2 sums of fingerprints over the journals' rows, tier 3 decisions with barrier
// rows and books. It is tested with regions whose databases are changed behind their backs, and under lag.
package reconcile

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/compare"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/remote"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/repair"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// Reconciler compares and repairs. Safe for one use at a time.
type Reconciler struct {
	Ask Asker
	// HTTP calls participants; nil is http.DefaultClient.
	HTTP *http.Client
	// Regions by index, from 1 on: Regions[0] has index 1.
	Regions []string
	Table   *registry.Table
	Owners  *slot.Map
	// ReadOwners returns the current owners, for the comparison of fence rows. If it is nil, Owners is used.
	ReadOwners func(context.Context) (*slot.Map, error)
	// Excluded names the participants that are not compared.
	Excluded []string
	// StaleAfter is how long an event may be on its way to another region before that is a finding; 0 for ever.
	StaleAfter time.Duration
	// JournalsReach, if not 0, is how far back the journals have whole records. Detect compares them only that far, and says so.
	JournalsReach time.Duration
	// Moving is how long the records of a slot that moves may be in no region's store: the old owner has removed them, and the new one
	// still reads them in. What nobody drives is asked for again after it. Defaults to 2 s.
	Moving time.Duration
	// Concurrent compares the regions' participants at the same time. Ask and HTTP must then be safe for concurrent use.
	// A Watch sets it itself.
	Concurrent bool
	// Incremental makes Detect compare only the replicated accounts with entries since its window began, and skip their invariants.
	Incremental bool
	// SkipHistoryTables leaves out the sidecars' history tables, which may be large.
	SkipHistoryTables bool
	// AwaitReplicas is how long Detect waits for replicas whose postings differ from their home's, before it reports them. 0 ignores them.
	AwaitReplicas time.Duration
	// SettledTo returns a Unix time in milliseconds such that every transaction decided before it has finished, or 0 if it cannot tell.
	// A Watch needs it to tell a lost posting from a half-posted transaction. If it is nil, no transaction is taken to be half posted.
	SettledTo func(context.Context) int64
	// Audit is told of a finding that ends by itself, before it is closed; nil for nobody.
	Audit func(ctx context.Context, text, id string) error

	// state keeps the last scan and the regions that are left out.
	state compare.Scanner
}

// client changes nothing, so repairs can run at the same time.
func (r *Reconciler) client() remote.Client {
	c := r.state.Client
	c.Ask, c.HTTP, c.Regions, c.Table, c.Excluded = r.Ask, r.HTTP, r.Regions, r.Table, r.Excluded
	return c
}

// scanner applies the current fields, which a caller may change between two uses. r may be nil until a Watch renews it.
func (r *Reconciler) scanner() *compare.Scanner {
	if r == nil {
		return nil
	}
	s := &r.state
	s.Client, s.Owners, s.ReadOwners, s.SettledTo, s.Audit = r.client(), r.Owners, r.ReadOwners, r.SettledTo, r.Audit
	s.SkipHistoryTables = r.SkipHistoryTables
	s.StaleAfter, s.JournalsReach, s.Moving, s.AwaitReplicas = r.StaleAfter, r.JournalsReach, r.Moving, r.AwaitReplicas
	s.Concurrent, s.Incremental = r.Concurrent, r.Incremental
	return s
}

func (r *Reconciler) repairer() *repair.Repairer {
	rescan := func(ctx context.Context, from, to int64) ([]Finding, error) { return r.scanner().Rescan(ctx, from, to) }
	return &repair.Repairer{Client: r.client(), Owners: r.Owners, Rescan: rescan}
}

// LeaveOut stops asking regions that are lost. Otherwise every comparison that needs them waits.
func (r *Reconciler) LeaveOut(regions ...string) error {
	err := r.scanner().LeaveOut(regions...)
	r.Regions = r.state.Regions
	return err
}

// DropRemoved stops asking regions that have left the deployment. Unlike LeaveOut, it does not make a scan incomplete.
func (r *Reconciler) DropRemoved(regions []string) {
	r.scanner().DropRemoved(regions)
	r.Regions = r.state.Regions
}

// Detect scans the transactions that finished in [from, to), in Unix milliseconds. The report lists anything unreachable as skipped.
func (r *Reconciler) Detect(ctx context.Context, from, to int64) (*Report, error) {
	rep, err := r.scanner().Detect(ctx, from, to)
	return (*Report)(rep), err
}

// CompareAccounts compares only some accounts, by participant. It stores and returns their findings in one region, and closes none.
func (r *Reconciler) CompareAccounts(ctx context.Context, a *arbiter.Arbiter, region string, ids map[string][]string) ([]Finding, error) {
	now := time.Now()
	scanner := r.scanner().Fork(now.UnixMilli())
	var rep compare.Report
	for name, accounts := range ids {
		scanner.CompareAccounts(ctx, &rep, name, accounts)
	}
	if len(rep.Skipped) > 0 {
		return nil, fmt.Errorf("compare accounts: %s", strings.Join(rep.Skipped, "; "))
	}
	return Save(ctx, a, slices.DeleteFunc(rep.Findings, func(f Finding) bool { return f.Region != region }), now)
}

// Ended closes and returns the findings whose drift is gone. It judges accounts and open holds by the last Detect.
func (r *Reconciler) Ended(ctx context.Context, a *arbiter.Arbiter, at time.Time) (ended []Finding, err error) {
	return r.scanner().Ended(ctx, a, at)
}

// Apply repairs a finding and stores the outcome. It is safe to repeat. Repeated refusals or failures quarantine the finding.
func (r *Reconciler) Apply(ctx context.Context, a *arbiter.Arbiter, f *Finding, at time.Time) error {
	return r.repairer().Apply(ctx, a, f, at)
}

// Decide carries out and stores an operator's decision about a quarantined finding. It may be repeated after an error.
func (r *Reconciler) Decide(ctx context.Context, a *arbiter.Arbiter, f *Finding, d Decision) error {
	return r.repairer().Decide(ctx, a, f, d)
}

// Next lists the findings that f stands for, as far as there is room. It reports whether any are new.
func (r *Reconciler) Next(ctx context.Context, a *arbiter.Arbiter, f *Finding, at time.Time) (bool, error) {
	return r.repairer().Next(ctx, a, f, at)
}

// NextAlike lists and returns the next findings that allow the same decision as f.
func (r *Reconciler) NextAlike(ctx context.Context, a *arbiter.Arbiter, f *Finding, what string, at time.Time) ([]*Finding, error) {
	return r.repairer().NextAlike(ctx, a, f, what, at)
}

// Report has a scan's findings, and describes what it has compared.
type Report compare.Report

// Excluded describes the data that a scan has left out although nothing has failed.
func (rep *Report) Excluded() []string { return (*compare.Report)(rep).Excluded() }

// OldestInFlight returns the finish of the oldest transaction that is still replicating, if there is one.
func (rep *Report) OldestInFlight() (time.Time, bool) { return (*compare.Report)(rep).OldestInFlight() }
