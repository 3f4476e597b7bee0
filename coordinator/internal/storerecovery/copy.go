package storerecovery

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/coordinator/internal/definitions"
	"github.com/lockstep-tx/lockstep/coordinator/internal/participantstore"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/region/history"
	"github.com/lockstep-tx/lockstep/region/place"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/storecheck"
	"github.com/lockstep-tx/lockstep/region/survival"
)

// This file takes the finished transactions from another region's database.

// restoreFinished prefers another region, because that also has the transactions whose payloads the journal has dropped.
func (r *recovery) restoreFinished(ctx context.Context, open []*record.Tx) error {
	if r.isIntact {
		return r.replayUnapplied(ctx)
	}
	var noSource error
	sourcesOf := make([][]string, len(r.databases))
	for i, database := range r.databases {
		sources, unusable := r.sources(ctx, &database)
		sources, err := r.continuing(ctx, &database, sources)
		if err != nil {
			return errors.Join(err, unusable)
		}
		if r.source != "" && database.Can.History {
			if !slices.Contains(sources, r.source) {
				return errors.Join(fmt.Errorf("%s cannot supply the history of %s", r.source, database.Name), unusable)
			}
			sources = []string{r.source}
		}
		if database.Can.Apply && len(sources) == 0 {
			if err := r.permitWithoutDefinitions(ctx, &database, unusable); err != nil {
				return err
			}
			if err := r.restoreKept(ctx, &database); err != nil {
				return err
			}
		}
		if sourcesOf[i] = sources; len(sources) == 0 || !database.Can.History {
			noSource = errors.Join(noSource, fmt.Errorf("no other region can supply the history of %s", database.Name), unusable)
		}
	}
	if noSource == nil { // Otherwise replayJournal checks them.
		if err := r.checkUnregistered(ctx, open); err != nil {
			return err
		}
	}
	for i, database := range r.databases {
		sources := sourcesOf[i]
		for _, source := range sources {
			if _, err := definitions.Copy(ctx, r.send, database.Endpoints[source], database.Endpoints[r.Region]); err != nil {
				return fmt.Errorf("copy the account definitions of %s from %s: %w", database.Name, source, err)
			}
		}
		if len(sources) == 0 || !database.Can.History {
			continue
		}
		if err := r.copyFrom(ctx, &database, sources[0]); err != nil {
			return fmt.Errorf("copy the postings of %s from %s: %w", database.Name, sources[0], err)
		}
	}
	if noSource == nil {
		return nil
	}
	return r.replayJournal(ctx, open, noSource)
}

// continuing returns the sources of a database. After an interrupted copy, the first is the one that has begun it.
func (r *recovery) continuing(ctx context.Context, database *registry.Participant, sources []string) ([]string, error) {
	if !database.Can.History {
		return sources, nil
	}
	mark, err := history.InterruptedSource(ctx, r.historyOf(database, r.Region))
	if err != nil {
		return nil, fmt.Errorf("ask %s for an interrupted copy: %w", database.Name, err)
	}
	if mark == 0 {
		return sources, nil
	}
	i := slices.IndexFunc(sources, func(region string) bool { return history.MarkOf(region) == mark })
	if i < 0 {
		return nil, fmt.Errorf("the database of %s has a part of the history of a region that cannot supply the rest now; "+
			"bring that region back, or empty the database or restore its backup again", database.Name)
	}
	return slices.Concat(sources[i:i+1], sources[:i], sources[i+1:]), nil
}

func (r *recovery) historyOf(database *registry.Participant, region string) history.Endpoint {
	return func(ctx context.Context, path string, body []byte) ([]byte, error) {
		return r.send(ctx, http.MethodPost, database.Endpoints[region], path, body)
	}
}

// permitWithoutDefinitions keeps a replicated database under --survive region from being recovered without a source.
//
// The journal has no openings or freezes. A replay would make the database look current, and it would then pay from a frozen account.
// A covered region, or a database that was set aside, waits for a source, because nothing depends on it yet.
// Any region continues if an operator accepts the loss.
func (r *recovery) permitWithoutDefinitions(ctx context.Context, database *registry.Participant, unusable error) error {
	roster, _, rosterErr := r.Witness.Arbiter.Roster(ctx)
	replicas, err := participantstore.LoadReplicas(ctx, r.Witness.Arbiter)
	if err := errors.Join(rosterErr, err); err != nil {
		return err
	}
	member, isLast := roster.Regions[r.Region], replicas.IsLast(r.Region, database)
	if copiesAtRejoin := !member.Covered && member.State != survival.Current && !isLast; copiesAtRejoin {
		return nil
	}
	loss := fmt.Errorf("no other region can supply the openings and freezes of %s, and %s could serve without them", database.Name, r.Region)
	mayWait := member.State != survival.Current && !isLast || replicas.IsIncomplete(r.site)
	if r.acceptLoss.Load() || !mayWait {
		return r.needConsent("%w", errors.Join(loss, unusable))
	}
	return errors.Join(loss, unusable)
}

// restoreKept gives a database that has no source the definitions that the arbiter still has.
func (r *recovery) restoreKept(ctx context.Context, database *registry.Participant) error {
	var others []string
	for _, other := range r.table.Databases() {
		if other.Name != database.Name {
			others = append(others, other.Name)
		}
	}
	err := place.RestoreDefinitionsIn(ctx, r.Witness.Arbiter, r.client("").HTTP, r.table, r.Region, others...)
	if errors.Is(err, place.ErrDefinitionsNotTaken) {
		r.addCase(fmt.Sprintf("the openings and freezes that follow a conflict were not restored: %v", err))
		return nil
	}
	return err
}

// sources returns the regions whose replica of a database is current, and why the others are not.
func (r *recovery) sources(ctx context.Context, database *registry.Participant) (regions []string, unusable error) {
	deployment := r.Place.Deployment()
	var roster survival.Roster
	if survival.AnyStrict(r.owners) {
		if roster, _, unusable = r.Witness.Arbiter.Roster(ctx); unusable != nil {
			return nil, unusable
		}
	}
	for _, region := range deployment.Members() {
		failedOver := r.owners.Unrecovered()[deployment.Index(region)]
		if !database.Can.Apply || region == r.Region || database.Endpoints[region] == "" || failedOver {
			continue
		}
		if len(roster.NotCurrent([]string{region})) > 0 { // It may lack definitions that only the arbiter has.
			unusable = errors.Join(unusable, fmt.Errorf("region %s is not current", region))
			continue
		}
		report, err := r.Witness.Ask(ctx, database.Endpoints[region], storecheck.Request{Do: storecheck.DoCheck})
		if err == nil && report.Problem != nil {
			err = report.Problem
		}
		if err != nil {
			unusable = errors.Join(unusable, fmt.Errorf("in %s: %w", region, err))
			continue
		}
		regions = append(regions, region)
	}
	// A region without slots may never have caught up.
	slices.SortStableFunc(regions, func(a, b string) int { return r.slotsOf(b) - r.slotsOf(a) })
	return regions, unusable
}

func (r *recovery) slotsOf(region string) (count int) {
	for _, owner := range r.owners {
		if owner.Region == region {
			count++
		}
	}
	return count
}

func (r *recovery) copyFrom(ctx context.Context, database *registry.Participant, source string) error {
	if err := r.awaitApplied(ctx, source); err != nil {
		return err
	}
	c := history.CatchUp{SourceRegion: source, Source: r.historyOf(database, source), Target: r.historyOf(database, r.Region)}
	c.AwaitSource = func(ctx context.Context) error { return r.awaitApplied(ctx, source) }
	c.Warn = func(text string) { r.Log.Warn("a recovery needs a check", "participant", database.Name, "cause", text) }
	hasTables := true
	for _, endpoint := range []history.Endpoint{c.Source, c.Target} {
		for counted := (history.Progress{More: true}); counted.More; {
			var err error
			if counted, err = history.Ask[history.Progress](ctx, endpoint, history.DoEnable, history.Enabling{ReplaceRows: database.ReplacesRows}); err != nil {
				return err
			}
			hasTables = hasTables && counted.HasTables
		}
	}
	// The first copy precedes the postings, whose own rows would get the defaults of now. The second has the rows that were
	// compacted meanwhile, and those whose accounts' rows were missing.
	copyTables := func() error {
		if !hasTables {
			return nil
		}
		return r.copyHistoryTables(ctx, history.Tables{Source: c.Source, Target: c.Target, IncludesPending: true})
	}
	if err := copyTables(); err != nil {
		return err
	}
	blocked, err := c.Restore(ctx, allSlots(), r.report)
	for _, account := range slices.Sorted(maps.Keys(blocked)) {
		r.addCase(fmt.Sprintf("account %q is blocked: %s", account, blocked[account].Cause))
	}
	if err != nil {
		return err
	}
	if err := copyTables(); err != nil {
		return err
	}
	return r.copyDamageBlocks(ctx, database, source)
}

// copyHistoryTables passes the rows that the database rejects. They keep no account from working, and drift scans report them.
func (r *recovery) copyHistoryTables(ctx context.Context, tables history.Tables) error {
	pages, copied := 0, 0
	err := tables.CopyAll(ctx, func(page history.RowPage) {
		pages, copied = pages+1, copied+page.Copied
		r.report(fmt.Sprintf("compared %d pages of history rows, and copied %d rows", pages, copied))
		if page.Problem != "" {
			r.Log.Warn("a history table is incomplete after the recovery", "table", page.Table, "cause", page.Problem)
		}
	})
	if err != nil {
		return fmt.Errorf("copy the history tables: %w", err)
	}
	return nil
}

// copyDamageBlocks keeps the copy of a damaged account from serving, or from passing for a second opinion.
func (r *recovery) copyDamageBlocks(ctx context.Context, database *registry.Participant, source string) error {
	var listed struct{ Accounts []place.AccountProblem }
	raw, err := r.send(ctx, http.MethodGet, database.Endpoints[source], protocol.Blocks, nil)
	if err == nil {
		err = json.Unmarshal(raw, &listed)
	}
	if err != nil {
		return fmt.Errorf("list the blocked accounts: %w", err)
	}
	for _, block := range listed.Accounts {
		if !history.IsDamageBlock(block.Cause) {
			continue
		}
		request := map[string]string{"do": "isolate", "account": block.Account, "cause": block.Cause}
		if err := r.client(database.Endpoints[r.Region]).Post(ctx, protocol.Repair, request, nil); err != nil {
			return fmt.Errorf("block account %q: %w", block.Account, err)
		}
		r.addCase(fmt.Sprintf("account %q is blocked: %s", block.Account, block.Cause))
	}
	return nil
}

// awaitApplied waits until a region's replicas have everything that this region's journal has now.
// A failover can cut a chain meanwhile. The events after the cut then reach every region by their settlement.
func (r *recovery) awaitApplied(ctx context.Context, region string) error {
	goal := r.received()
	return r.await(ctx, "the accounts in "+region, func() (_, _ map[chain]uint64, failures error) {
		now := r.received()
		for c := range goal {
			goal[c] = min(goal[c], now[c])
		}
		for _, address := range r.Witness.Regions()[region].Admin {
			var applied map[int]map[int]uint64
			err := adminclient.Get(ctx, r.Witness.Admin, address+adminclient.AppliedPath, answerBytesMax, &applied)
			if failures = errors.Join(failures, err); err != nil {
				continue
			}
			reached := map[chain]uint64{}
			for c := range goal {
				reached[c] = applied[c.origin][c.slot]
			}
			return goal, reached, nil
		}
		return nil, nil, errors.Join(errors.New("no coordinator answers"), failures)
	})
}

func allSlots() []int {
	slots := make([]int, slot.Count)
	for n := range slots {
		slots[n] = n
	}
	return slots
}
