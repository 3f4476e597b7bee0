// Package takeover recovers slots after a forced failover, and settles them when the failed region returns.
//
// Before an account may spend in its new region, committed effects are posted to it and known holds are recreated.
// The package also removes global decisions from the arbiter once no takeover can need them.
package takeover

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/internal/planning"
	"github.com/lockstep-tx/lockstep/coordinator/internal/settlement"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/applier"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/journal"
	"github.com/lockstep-tx/lockstep/region/place"
	"github.com/lockstep-tx/lockstep/region/posting"
	"github.com/lockstep-tx/lockstep/region/reconcile"
	"github.com/lockstep-tx/lockstep/region/replica"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/topology"
)

// Dependencies are the parts of a coordinator that a takeover uses.
type Dependencies struct {
	Region  string
	Regions func() map[string]topology.Region
	Log     *slog.Logger

	Admin        *http.Client // for other coordinators
	Participants *http.Client

	Arbiter *arbiter.Arbiter
	Journal *journal.Merged
	Store   engine.Store
	Invoker engine.Invoker
	Runner  *engine.Runner
	Place   *place.Place
	Replica *replica.Service
	Applier *applier.Applier
	Planner *planning.Planner
}

// Service is one coordinator's takeover state.
// Place and Runner are built from its callbacks, so set Dependencies after WithCallbacks and before either runs.
type Service struct {
	Dependencies
	posts  posts
	holds  holds
	stalls stalls
	// setbacks has the last setback of each failed region, by index.
	setbacks sync.Map
	// pageSize limits the calls in flight. 0 means largestPage.
	pageSize atomic.Int64
	reserved atomic.Pointer[reservedGids]
}

// New returns a Service without dependencies.
func New() *Service {
	return &Service{
		posts:  posts{owed: map[int][]*post{}, read: map[int]readAt{}, backlogs: map[chain]backlog{}, accepted: map[branchKey]bool{}},
		holds:  holds{owed: map[int][]*post{}, inquiries: map[int]*inquiry{}},
		stalls: stalls{seen: map[lag]sightings{}},
	}
}

// WithCallbacks returns c with the callbacks that this service implements.
func (s *Service) WithCallbacks(c place.Config) place.Config {
	c.Arrivals, c.Reached, c.CaughtUp, c.Unapplied = s.arrivals, s.reached, s.CaughtUp, s.unappliedIn
	c.Cut, c.Noted, c.Decided, c.Ended, c.Close = s.cut, s.noted, s.DecidedPastSeal, s.endedAbroad, s.closeDivergences
	c.Post, c.Cancel, c.End = s.completeCommit, s.cancelFrom, s.endTry
	c.CheckEvidence, c.AltersPostings, c.ListPartlyPosted = s.checkEvidence, s.altersPostings, s.ListPartlyPosted
	return c
}

// Settler returns a settler for the current participants and slot owners.
func (s *Service) Settler() *settlement.Settler {
	p := s.Place
	return &settlement.Settler{Table: p.Registry().Table(), Owners: p.Owners(), Regions: p.Deployment().Regions, HTTP: s.Participants, Invoker: s.Invoker, Do: s.Runner.Do,
		List: s.listUnproven, CheckCompletion: s.Planner.CheckCompletion, BindCompletion: s.bindCompletion}
}

// checkEvidence is place.Config.CheckEvidence.
func (s *Service) checkEvidence(ctx context.Context, gid txn.Gid) error {
	return s.Planner.CheckEvidence(ctx, gid, s.Runner.Do)
}

// altersPostings is place.Config.AltersPostings.
func (s *Service) altersPostings(ctx context.Context, record *txn.State) (bool, error) {
	return s.Planner.AltersPostings(ctx, record)
}

// completionsTable has a row for each rebuilt commit that a repeat has completed.
const completionsTable = "completions"

// bindCompletion is settlement.Settler.BindCompletion.
func (s *Service) bindCompletion(ctx context.Context, gid txn.Gid, digest string) (bool, error) {
	_, err := s.Arbiter.Put(ctx, completionsTable, arbiter.Row{Key: string(gid), Value: []byte(digest)})
	if errors.Is(err, arbiter.ErrChanged) {
		return false, nil
	}
	return err == nil, err
}

var errListed = errors.New("it is listed as a drift finding")

// completeCommit is place.Config.Post. The owner has committed the transaction without its record, so it may know only some of its branches, and none of its messages.
func (s *Service) completeCommit(ctx context.Context, tx *record.Tx) error {
	if err := s.Post(ctx, tx); errors.Is(err, errListed) { // The finding keeps the case, so the hand-back continues.
		return nil
	} else if err != nil {
		return err
	}
	manual, err := s.Settler().ConfirmUnknown(ctx, &tx.State)
	if err == nil && len(manual) > 0 {
		err = s.ListPartlyPosted(ctx, tx.State.Gid, errors.Join(manual...))
	}
	if err != nil {
		return err
	}
	return s.Settler().DeliverUnknownMessages(ctx, &tx.State)
}

// ListPartlyPosted stores a finding that needs manual review. The failed region's record is handed back only after that.
func (s *Service) ListPartlyPosted(ctx context.Context, gid txn.Gid, cause error) error {
	s.Log.Error("a committed transaction may be partly posted; see docs/runbooks/divergence.md", "gid", gid, "err", cause)
	f := reconcile.Finding{Class: reconcile.NeverTried, Region: s.Region, Gid: string(gid), Slot: slot.Of(string(gid)),
		Text: "it may be partly posted; once the failed region has recovered, check its accounts, correct any difference and accept this finding: " + cause.Error()}
	if _, err := reconcile.Save(ctx, s.Arbiter, []reconcile.Finding{f}, time.Now()); err != nil {
		return fmt.Errorf("list it as partly posted: %w", err)
	}
	return nil
}

// listUnproven stores a finding for a branch of which nothing proves whether it is posted.
func (s *Service) listUnproven(ctx context.Context, stop *posting.Stop) error {
	r := stop.Record
	f := reconcile.Finding{Class: reconcile.EffectMissing, Region: r.Region, Participant: r.Participant, Gid: string(r.Tx.Gid), Branch: string(r.Branch.ID),
		Slot: r.Slot, Account: s.Place.Registry().Table().Account(r.Branch.Confirm, r.Branch.Account, r.Branch.Payload),
		Text: "the decision is commit, but " + string(stop.Reason)}
	if _, err := reconcile.Save(ctx, s.Arbiter, []reconcile.Finding{f}, time.Now()); err != nil {
		return fmt.Errorf("list the branch for manual review: %w", err)
	}
	return nil
}
