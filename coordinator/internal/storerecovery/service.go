// Package storerecovery brings back a participant's database that is empty, foreign or older than what it has acknowledged.
//
// It runs in a coordinator of the database's region. Its only durable state is the mark in the database, and every step is safe
// to repeat, so any coordinator can resume it. recovery.go has the steps and the argument.
package storerecovery

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/internal/journalguard"
	"github.com/lockstep-tx/lockstep/coordinator/internal/participantstore"
	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/journal"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/replica"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// Path is the admin route that takes a Request as a POST, and answers with a Progress.
const Path = participantstore.PositionsPath + "/recover"

// Request starts a recovery, or asks for its progress.
type Request struct {
	// Database is a name from registry.Participant.Databases.
	Database string `json:"database"`
	// AcceptLoss completes the recovery although some transactions cannot be restored.
	AcceptLoss bool `json:"accept_loss,omitempty"`
	// Force also recovers a database against which no witness knows anything.
	Force bool `json:"force,omitempty"`
	// OldServerStopped admits a new database server without waiting for the coordinators that do not answer.
	OldServerStopped bool `json:"old_server_stopped,omitempty"`
	// Resume starts again after a recovery that has ended. Otherwise its result is reported.
	Resume bool `json:"resume,omitempty"`

	// CopyFrom sets these.
	source  string
	onStart func(*recovery)
}

// Progress is the state of a recovery. It is running unless Done or Stopped is set.
type Progress struct {
	Step string `json:"step"`
	// Done means that the database was checked and is current.
	Done bool `json:"done,omitempty"`
	// Stopped says what needs an operator. With NeedsConsent, Request.AcceptLoss would continue.
	Stopped      string `json:"stopped,omitempty"`
	NeedsConsent bool   `json:"needs_consent,omitempty"`
	// Unchecked means that it has stopped because the participant does not check its database.
	Unchecked bool `json:"unchecked,omitempty"`
	// Cases lists the accounts that were blocked, and the losses that were accepted.
	Cases []string `json:"cases,omitempty"`
	// NotCompared describes work that the recovery cannot see.
	NotCompared string `json:"not_compared,omitempty"`
}

func (p Progress) hasEnded() bool { return p.Done || p.Stopped != "" }

// Service is one coordinator's recoveries. Set the exported fields, and then call Run.
type Service struct {
	Region  string
	Log     *slog.Logger
	Witness *participantstore.Witness
	Journal *journal.Journal
	// JournalLoss names the slots whose acknowledged rows the journal lacks. It may be nil.
	JournalLoss func(context.Context) (journalguard.Loss, error)
	Invoker     engine.Invoker
	Runner      *engine.Runner
	Place       Place
	// Replica is nil in a deployment without an arbiter.
	Replica *replica.Service
	// Leads reports whether this is the one coordinator of the region that starts recoveries by itself.
	Leads func() bool

	// isSeeding suspends those recoveries. Two participants can share a database, and would interrupt each other.
	isSeeding atomic.Bool

	mu sync.Mutex
	// life is the context of Run, or nil before that.
	life       context.Context
	running    sync.WaitGroup
	recoveries map[string]*recovery // by database
}

// Recover starts a recovery unless one exists, and returns its progress.
func (s *Service) Recover(in Request) (_ Progress, started bool, _ error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.life == nil || s.life.Err() != nil || s.Witness.Table() == nil {
		return Progress{}, false, errors.New("the coordinator is starting or stopping")
	}
	if _, err := s.database(in.Database); err != nil {
		return Progress{Stopped: err.Error(), Unchecked: true}, false, nil
	}
	site := participantstore.Site{Region: s.Region, Database: in.Database}
	if s.Witness.Replicas().IsIncomplete(site) && !s.Leads() {
		return Progress{}, false, errors.New("the database is set aside, and another coordinator of this region recovers it")
	}
	if in.AcceptLoss && in.Resume {
		s.shareConsent(site)
	}
	r := s.recoveries[in.Database]
	if started = r == nil || in.Resume && r.ended(); started {
		previous := r
		r = &recovery{Service: s, site: site, token: rand.Text(), force: in.Force && in.Resume, source: in.source}
		if in.onStart != nil {
			in.onStart(r)
		} else if previous != nil && !previous.reported { // Nobody has seen the cases of an automatic recovery.
			r.state.Cases = previous.progress().Cases
		}
		r.report("checking the database")
		s.recoveries[in.Database] = r
		r.acceptLoss.Store(in.AcceptLoss)
		r.oldServerStopped.Store(in.OldServerStopped && in.Resume)
		ctx := participantstore.ForRecovery(s.life)
		s.running.Go(func() { r.run(ctx) })
	} else if in.Resume {
		r.acceptLoss.CompareAndSwap(false, in.AcceptLoss)
		r.oldServerStopped.CompareAndSwap(false, in.OldServerStopped)
	}
	r.reported = r.ended()
	return r.progress(), started, nil
}

func (s *Service) database(name string) (*registry.Participant, error) {
	all := s.Witness.Table().Databases()
	i := slices.IndexFunc(all, func(p registry.Participant) bool { return p.Name == name })
	if i < 0 || !s.Witness.Checks(&all[i]) {
		return nil, fmt.Errorf("%w, or %.64q has no endpoint in this region", participantstore.ErrUnsupported, name)
	}
	return &all[i], nil
}

// Run serves Recover until ctx ends. It also recovers the databases that hold only replicas, as after a failover, by itself:
// those have no data of their own, so there is nothing for an operator to decide. Neither is there for one that is intact or set aside.
func (s *Service) Run(ctx context.Context) {
	s.mu.Lock()
	s.life = ctx
	s.recoveries = map[string]*recovery{}
	s.mu.Unlock()
	defer s.wait()
	started := map[participantstore.Site]*storecheck.Problem{}
	for delay.Sleep(ctx, time.Second) == nil {
		if s.Leads() {
			s.suspendAbandoned(ctx)
		}
		for site, problem := range s.Witness.Problems() {
			if !s.Leads() || s.isSeeding.Load() || !s.isDue(ctx, site, problem, started[site] == problem) {
				continue
			}
			started[site] = problem
			if _, _, err := s.Recover(Request{Database: site.Database, Resume: true}); err != nil {
				s.Log.Warn("could not start the recovery of a participant's database", "participant", site.Database, "err", err)
			}
		}
	}
}

// isDue reports whether a database's recovery starts by itself. hasStarted means that one has, for the same verdict.
func (s *Service) isDue(ctx context.Context, site participantstore.Site, problem *storecheck.Problem, hasStarted bool) bool {
	database, err := s.database(site.Database)
	switch {
	case err != nil || problem.Cause == storecheck.NewServer:
		return false
	case s.Witness.Replicas().IsIncomplete(site):
		last, _ := s.progressOf(site.Database)
		return !last.NeedsConsent && s.mayResume(ctx)
	case hasStarted:
		return false
	}
	isIntact := problem.Cause == storecheck.Recovering && s.Witness.IsIntact(s.Witness.Bindings()[site].ID)
	return isIntact || s.onlyReplicas(database, s.Place.Owners())
}

// progressOf returns that of this process's latest recovery of a database.
func (s *Service) progressOf(database string) (_ Progress, exists bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r := s.recoveries[database]; r != nil {
		return r.progress(), true
	}
	return Progress{}, false
}

// wait holds the lock, so that no recovery starts meanwhile.
func (s *Service) wait() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.running.Wait()
}

// onlyReplicas reports whether a database is the home of no account.
func (s *Service) onlyReplicas(database *registry.Participant, owners *slot.Map) bool {
	return database.Can.Apply && owners != nil && !slices.ContainsFunc(owners[:], func(o slot.Owner) bool { return o.Region == s.Region || o.To == s.Region })
}
