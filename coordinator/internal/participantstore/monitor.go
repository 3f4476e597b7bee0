package participantstore

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/clock"
	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/coordinator/internal/tasks"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// This file binds and checks the databases of this region's participants.

const (
	checkEvery   = time.Second
	checkTimeout = 5 * time.Second
	consultEvery = 2 * time.Second
	// unsupportedEvery is how often a participant without the protocol is asked again. It may have been upgraded.
	unsupportedEvery = 10 * time.Second
	// challengeKept is how long a challenge that was met is repeated.
	challengeKept = 10 * time.Second
)

// ErrUnsupported means that a participant does not serve package storecheck, or may not use its table.
var ErrUnsupported = errors.New("the participant does not check its database")

// Ask sends a request of package storecheck to a database's endpoint.
func (w *Witness) Ask(ctx context.Context, endpoint string, request storecheck.Request) (report storecheck.Report, _ error) {
	body, err := json.Marshal(request)
	if err != nil {
		return report, err
	}
	raw, err := w.client(endpoint).Do(ctx, http.MethodPost, storecheck.Path, body)
	switch {
	case adminclient.HasStatus(err, http.StatusNotFound, http.StatusMethodNotAllowed, http.StatusNotImplemented):
		return report, fmt.Errorf("%w: %w", ErrUnsupported, err)
	case err != nil:
		return report, err
	case json.Unmarshal(raw, &report) != nil:
		return report, ErrUnsupported
	}
	return report, nil
}

// Checks reports whether a participant's database in this region can take part.
func (w *Witness) Checks(database *registry.Participant) bool {
	return database.Can != nil && database.Endpoints[w.Region] != ""
}

// Check returns the state of a database in this region. It binds the database at the first contact.
func (w *Witness) Check(ctx context.Context, database *registry.Participant) (storecheck.Report, error) {
	site, endpoint := Site{w.Region, database.Name}, database.Endpoints[w.Region]
	if b := w.Bindings()[site]; b.Generation == 0 {
		err := w.requireOffer(ctx, database)
		if err == nil {
			err = w.bind(ctx, site, database, b)
		}
		if err != nil && mayLackSDK(database) && !errors.Is(err, ErrUnsupported) { // A recovery of the whole region must not wait for it.
			err = fmt.Errorf("%w, or has not answered yet: %w", ErrUnsupported, err)
		}
		if err != nil {
			return storecheck.Report{}, err
		}
	}
	id := w.Bindings()[site].ID
	report, err := w.Ask(ctx, endpoint, storecheck.Request{Do: storecheck.DoCheck})
	if err == nil {
		w.setWaiting(id, nil)
		return report, nil
	}
	// An entry that waits for a silent region can take longer than this check.
	if _, refused := errors.AsType[*storecheck.Problem](err); refused || ctx.Err() != nil {
		if waiting := w.waitingOf(id); waiting != nil {
			return storecheck.Report{Problem: waiting}, nil
		}
	}
	return report, err
}

// NewIdentity returns the identity that a participant's database in this region gets.
func (w *Witness) NewIdentity(database *registry.Participant, id string, generation int64) storecheck.Identity {
	identity := storecheck.Identity{ID: id, Generation: generation}
	if database.EffectivePlacement() == registry.Replicated {
		identity.Deployment, identity.Region = w.Deployment, w.Region
	}
	return identity
}

// bind adopts the database that it finds, unless that is a replica of another region or deployment.
// It then reserves an id that no database has, so that all calls are refused until the participant has another database.
func (w *Witness) bind(ctx context.Context, site Site, database *registry.Participant, b Binding) error {
	offered := w.NewIdentity(database, rand.Text(), 1)
	report, err := w.Ask(ctx, database.Endpoints[w.Region], storecheck.Request{Do: storecheck.DoBind, Identity: offered})
	if err != nil {
		return err
	}
	found := report.Identity
	foreign := offered.Region != "" && found.Region != "" && (found.Region != offered.Region || found.Deployment != offered.Deployment)
	switch {
	case found.ID == "":
		return ErrUnsupported
	case !foreign:
		b.ID, b.Generation = found.ID, found.Generation
	case b.ID == "":
		b.ID = offered.ID
	default:
		return nil
	}
	if err := w.store(ctx, site, b); err != nil {
		// Another coordinator may have bound it meanwhile.
		if unread := w.readBindings(ctx); unread != nil || w.Bindings()[site].ID == "" {
			return err
		}
	}
	return nil
}

// Problems returns the verdicts of the last checks in this region.
func (w *Witness) Problems() map[Site]*storecheck.Problem {
	w.mu.Lock()
	defer w.mu.Unlock()
	return maps.Clone(w.problems)
}

// Run follows the bindings, checks this region's databases and exchanges positions, until ctx ends.
func (w *Witness) Run(ctx context.Context) {
	var all sync.WaitGroup
	defer all.Wait()
	all.Go(func() { w.followBindings(ctx) })
	all.Go(func() { w.exchangePositions(ctx) })
	all.Go(func() { w.followAnnouncements(ctx) })
	var due sync.Map // Site to the time.Time of its next check. It is far away while one runs.
	for {
		registered := w.Changed()
		if table := w.Table(); table != nil {
			for _, database := range table.Databases() {
				site := Site{w.Region, database.Name}
				if next, known := due.Load(site); !w.Checks(&database) || known && time.Now().Before(next.(time.Time)) {
					continue
				}
				due.Store(site, time.Now().Add(time.Hour))
				all.Go(func() { due.Store(site, time.Now().Add(w.checkOnce(ctx, site, &database))) })
			}
		}
		select {
		case <-registered:
		case <-time.After(clock.UntilTick(checkEvery)):
		case <-ctx.Done():
			return
		}
	}
}

// checkOnce logs a changed verdict, and returns the least pause before the next check.
func (w *Witness) checkOnce(ctx context.Context, site Site, database *registry.Participant) time.Duration {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	report, err := w.Check(ctx, database)
	if errors.Is(err, ErrUnsupported) {
		w.Log.Debug("a participant's database is not checked", "participant", site.Database, "err", err)
		return unsupportedEvery
	}
	if err != nil || report.Problem != nil && report.Problem.Cause == storecheck.Unconfirmed { // Status reports a participant that does not answer.
		return 0
	}
	tasks.RoundEnded(ctx, nil)
	if report.Roster != nil && report.Problem == nil {
		if err := w.pruneRoster(ctx, report.Identity.ID, database.Endpoints[w.Region], report.Roster); err != nil {
			w.Log.Warn("a participant's ended processes were not forgotten; retrying", "participant", site.Database, "err", err)
		}
	}
	if report.Problem == nil {
		if err := w.checkpointOwners(ctx, database); err != nil && !errors.Is(err, arbiter.ErrChanged) {
			w.Log.Warn("could not store a checkpoint of a participant's database; retrying", "participant", site.Database, "err", err)
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.problems == nil {
		w.problems = map[Site]*storecheck.Problem{}
	}
	switch was, now := w.problems[site], report.Problem; {
	case now == nil && was != nil:
		w.Log.Info("a participant's database is current again", "participant", site.Database)
		delete(w.problems, site)
	case now != nil && (was == nil || *was != *now):
		w.Log.Error("a participant cannot use its database", "participant", site.Database, "cause", now.Cause, "err", now, "runbook", "docs/"+Runbook)
		w.problems[site] = now
	}
	return 0
}

// Runbook is the page of the manual for a database that must not be used.
const Runbook = "runbooks/participant-database.md"

func (w *Witness) followBindings(ctx context.Context) {
	w.Arbiter.Watch(ctx, bindingTable, func() {
		for ctx.Err() == nil {
			read, cancel := context.WithTimeout(ctx, checkTimeout)
			err := w.readBindings(read)
			cancel()
			if err == nil {
				return
			}
			w.Log.Warn("could not read the participants' databases; using the last known ones", "err", err)
			delay.Wait(ctx, time.Second)
		}
	})
}

// exchangePositions also covers what no transaction has stored, and regions that were unreachable during a challenge.
func (w *Witness) exchangePositions(ctx context.Context) {
	for {
		if !delay.Wait(ctx, clock.UntilTick(consultEvery)) {
			return
		}
		if len(w.Bindings()) == 0 {
			continue
		}
		w.forgetChallenges()
		save, cancel := context.WithTimeout(ctx, checkTimeout)
		unsaved := w.Save(save)
		cancel()
		consulted, err := w.consult(ctx)
		if err = errors.Join(unsaved, err, w.completeEntries(ctx, consulted)); err != nil {
			w.Log.Debug("the participants' positions were not exchanged", "err", err) // Status reports an etcd that does not answer.
		}
	}
}

func (w *Witness) forgetChallenges() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, d := range w.known {
		maps.DeleteFunc(d.met, func(_ string, at time.Time) bool { return time.Since(at) > challengeKept })
	}
}
