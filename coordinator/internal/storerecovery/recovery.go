package storerecovery

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/participantstore"
	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// This file has the steps of a recovery. Afterwards the database has every call that it had acknowledged, because:
//  1. The first step gives it a new generation, and it takes no try until the last. Each coordinator learns of that generation
//     before it lists its transactions, and from then on accepts no answer from an earlier one.
//  2. A transaction that made such a call is therefore in a list, or had finished before the chain heads that were read after it.
//  3. The finished ones come from a region that has applied those heads, or from the journal. The listed ones are replayed.
//  4. The barrier makes each call count once, whichever way brings it first.

// recovery is the work on one database.
type recovery struct {
	*Service
	site participantstore.Site
	// token tells whether two endpoints use one database.
	token            string
	acceptLoss       atomic.Bool
	oldServerStopped atomic.Bool
	// force means that the database counts as behind until it is marked.
	force bool
	// source, if set, is the region whose postings it must copy. Neither the journal nor another recovery replaces that.
	source string

	// These belong to the current attempt.
	identity storecheck.Identity
	table    *registry.Table
	owners   *slot.Map
	// databases are those of this region's participants that use the database. Participants can share one.
	databases []registry.Participant
	// isIntact is participantstore.Witness.IsIntact.
	isIntact bool
	// mayHaveForked means that identity.IntactMillis was lowered for that reason.
	mayHaveForked bool
	// oldestKeptMillis is when the database acknowledged the earliest branch without a time in its gid that it still has, or 0.
	oldestKeptMillis int64

	// reported means that a request has got the result. Service.mu guards it.
	reported bool

	stateMu sync.Mutex
	state   Progress
}

// stop is an error that a repeat cannot cure.
type stop struct {
	error
	needsConsent bool
}

func (r *recovery) update(change func(*Progress)) {
	r.stateMu.Lock()
	defer r.stateMu.Unlock()
	change(&r.state)
}

func (r *recovery) progress() (p Progress) {
	r.update(func(state *Progress) { p = *state })
	return p
}

func (r *recovery) ended() bool { return r.progress().hasEnded() }

func (r *recovery) report(step string) { r.update(func(p *Progress) { p.Step = step }) }

// addCase lists something that an operator must follow up.
func (r *recovery) addCase(text string) {
	r.Log.Error("the recovery of a participant's database left a case", "participant", r.site.Database, "case", text)
	r.update(func(p *Progress) {
		if !slices.Contains(p.Cases, text) {
			p.Cases = append(slices.Clip(p.Cases), text)
		}
	})
}

// needConsent stops the recovery, unless the operator has accepted the loss.
func (r *recovery) needConsent(format string, args ...any) error {
	loss := fmt.Errorf(format, args...)
	if !r.acceptLoss.Load() {
		return stop{loss, true}
	}
	r.addCase("accepted: " + loss.Error())
	return nil
}

// run repeats attempts until one completes or needs an operator.
func (r *recovery) run(ctx context.Context) {
	for {
		err := r.attempt(ctx)
		if err != nil && r.source != "" { // The seed repeats it, perhaps from another region.
			r.update(func(p *Progress) { p.Stopped = err.Error() })
			return
		}
		if stopped, ok := errors.AsType[stop](err); ok {
			err = r.suspendAside(ctx, err)
			r.Log.Error("the recovery of a participant's database needs an operator", "participant", r.site.Database, "err", err, "runbook", "docs/"+participantstore.Runbook)
			r.update(func(p *Progress) {
				p.Stopped = err.Error()
				p.NeedsConsent = stopped.needsConsent
				p.Unchecked = errors.Is(stopped.error, participantstore.ErrUnsupported)
			})
			return
		}
		if err == nil {
			r.update(func(p *Progress) { p.Done = true })
			return
		}
		r.report("waiting: " + strings.ReplaceAll(err.Error(), "\n", "; "))
		if delay.Sleep(ctx, time.Second) != nil {
			return
		}
	}
}

func (r *recovery) attempt(ctx context.Context) error {
	database, err := r.database(r.site.Database)
	if err != nil {
		return stop{error: err}
	}
	found, err := r.check(ctx, database)
	if err != nil || found.Problem == nil {
		return r.suspendAside(ctx, err)
	}
	if err := r.resumeAside(ctx); err != nil {
		return err
	}
	if err := r.begin(ctx, database, found); err != nil {
		return err
	}
	if err := r.restore(ctx); err != nil {
		return err
	}
	if !sameHomes(r.owners, r.Place.Owners()) {
		return errors.New("slots have moved during the recovery, so it starts again")
	}
	if err := r.Witness.Save(ctx); err != nil {
		return err
	}
	if err := r.Witness.EndAside(ctx, r.identity.ID, r.identity.Generation); err != nil {
		return err
	}
	finished, err := r.Witness.Ask(ctx, database.Endpoints[r.Region], storecheck.Request{Do: storecheck.DoFinish, Identity: r.identity})
	if err != nil {
		return fmt.Errorf("finish the recovery: %w", err)
	}
	if finished.Problem != nil {
		return finished.Problem
	}
	r.Log.Info("a participant's database is recovered", "participant", r.site.Database, "generation", r.identity.Generation)
	r.report("the database is recovered")
	return r.Witness.Save(ctx)
}

// check judges the database by everything that the reachable witnesses know.
func (r *recovery) check(ctx context.Context, database *registry.Participant) (storecheck.Report, error) {
	if err := r.Witness.Consult(ctx); err != nil {
		return storecheck.Report{}, err
	}
	found, err := r.Witness.Check(ctx, database)
	switch {
	case errors.Is(err, participantstore.ErrUnsupported):
		return found, stop{error: err}
	case err != nil:
		return found, fmt.Errorf("check the database: %w", err)
	}
	// Neither verdict would hold for the other processes, and a recovery of the copy would stop the current database.
	switch several, err := r.Witness.Several(ctx, database.Endpoints[r.Region]); {
	case err != nil:
		return found, fmt.Errorf("check the database: %w", err)
	case several != nil:
		return found, stop{error: several}
	case found.Problem == nil && r.force:
		found.Problem = &storecheck.Problem{Cause: storecheck.Behind, Detail: "an operator has asked for its recovery"}
	case found.Problem == nil:
		r.report("the database is the registered one, and current")
	case found.Problem.Cause == storecheck.Unconfirmed:
		return found, found.Problem
	case found.Problem.Cause == storecheck.NewServer:
		return found, r.admitServer(ctx, database, found.Problem)
	}
	return found, nil
}

// admitServer always returns an error, because the database must be checked again or needs an operator.
func (r *recovery) admitServer(ctx context.Context, database *registry.Participant, waiting *storecheck.Problem) error {
	if !r.oldServerStopped.Swap(false) { // The operator's statement covers one server.
		return stop{error: fmt.Errorf("%w; restore the connection, fail that region over, or stop the previous server and add --old-server-stopped", waiting)}
	}
	if err := r.Witness.AdmitServer(ctx, database.Endpoints[r.Region]); err != nil {
		return stop{error: fmt.Errorf("admit the database's server: %w", err)}
	}
	return errors.New("the server is admitted, and the database is checked again")
}

// begin marks the database, unless an earlier attempt has.
func (r *recovery) begin(ctx context.Context, database *registry.Participant, found storecheck.Report) error {
	id := r.id()
	if found.Problem.Cause == storecheck.Foreign {
		if err := r.requireUnused(ctx, database, found.Identity); err != nil {
			return err
		}
	}
	if found.Problem.Cause != storecheck.Recovering {
		var stored int64
		if found.Identity.ID == id {
			stored = found.Identity.Generation
		}
		generation, err := r.Witness.NextGeneration(ctx, r.site, stored)
		if err != nil {
			return err
		}
		r.Log.Warn("recovering a participant's database", "participant", r.site.Database, "cause", found.Problem.Cause, "generation", generation)
		found, err = r.Witness.Ask(ctx, database.Endpoints[r.Region], storecheck.Request{Do: storecheck.DoBegin, Identity: r.Witness.NewIdentity(database, id, generation)})
		if err != nil {
			return fmt.Errorf("mark the database: %w", err)
		}
	}
	if found.Identity.ID != id || found.Identity.Mark != storecheck.Recovering {
		return errors.New("the database has changed while it was being marked")
	}
	r.force = false
	r.identity = found.Identity
	r.isIntact = r.source == "" && r.Witness.IsIntact(id) && r.identity.Generation == r.Witness.Position(id).Generation
	unforked, err := r.Witness.UnforkedUntil(ctx, id)
	if err != nil {
		return err
	}
	r.mayHaveForked = unforked < r.identity.IntactMillis
	r.oldestKeptMillis = 0
	r.identity.IntactMillis = min(r.identity.IntactMillis, unforked) // A fork can lack commits from before its own last one.
	r.table = r.Witness.Table()
	r.owners = r.Place.Owners()
	r.databases = r.sharing(r.table)
	if r.owners == nil {
		return errors.New("the slots' owners are not known yet")
	}
	if n := slices.IndexFunc(r.owners[:], func(o slot.Owner) bool { return o.Status != slot.Active }); n >= 0 {
		return fmt.Errorf("slot %d is %s; resume or abort its move", n, r.owners[n].Status)
	}
	return nil
}

// requireUnused passes if a foreign database is only a copy. Taking over the original would stop its own region.
func (r *recovery) requireUnused(ctx context.Context, database *registry.Participant, found storecheck.Identity) error {
	if _, err := r.Witness.Ask(ctx, database.Endpoints[r.Region], storecheck.Request{Do: storecheck.DoLeaveToken, Token: r.token}); err != nil {
		return fmt.Errorf("test whose database it is: %w", err)
	}
	known, sameParticipant := false, false
	for site, b := range r.Witness.Bindings() {
		owner := r.Witness.Table().Named(site.Database)
		if b.ID != found.ID || owner == nil || owner.Endpoints[site.Region] == "" {
			continue
		}
		known = true
		sameParticipant = sameParticipant || site.Database == database.Name
		theirs, err := r.Witness.Ask(ctx, owner.Endpoints[site.Region], storecheck.Request{Do: storecheck.DoFindToken, Token: r.token})
		if err != nil {
			return fmt.Errorf("ask %s whether it uses this database: %w", site, err)
		}
		if theirs.Found || theirs.Problem != nil {
			return stop{error: fmt.Errorf("this is the database of %s; start the participant on its own database; nothing was recovered", site)}
		}
	}
	if known && found.Seeded() && !sameParticipant {
		return stop{error: errors.New("the database was seeded from another participant's; start each participant on its own database; nothing was recovered")}
	}
	if known {
		return nil
	}
	return r.needConsent("the database does not belong to this deployment, and its accounts would be mixed with this deployment's; start the participant on its own database, or on an empty one")
}

// restore brings the data. The database is marked.
func (r *recovery) restore(ctx context.Context) error {
	if err := r.prepare(ctx); err != nil {
		return err
	}
	open, err := r.listOpen(ctx)
	if err != nil {
		return err
	}
	if err := r.awaitJournal(ctx, open.heads); err != nil {
		return err
	}
	if err := r.listClientDriven(ctx, open.records); err != nil {
		return err
	}
	if err := r.cancelAborted(ctx); err != nil {
		return err
	}
	if err := r.restoreFinished(ctx, open.records); err != nil {
		return err
	}
	return r.replayOpen(ctx, open.records)
}

func sameHomes(before, after *slot.Map) bool {
	return maps.Equal(before.Unrecovered(), after.Unrecovered()) && slices.EqualFunc(before[:], after[:], func(a, b slot.Owner) bool {
		return a.Region == b.Region && a.Epoch == b.Epoch && a.Status == b.Status && a.Risk == b.Risk
	})
}
