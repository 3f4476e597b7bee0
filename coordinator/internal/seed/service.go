package seed

import (
	"context"
	"errors"
	"log/slog"
	"sync"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/coordinator/internal/storerecovery"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/journal"
)

// This file runs one seed at a time in the background.

// Progress is a coordinator's answer at Path. Only one that Leads runs seeds. None remains if Step and Failure are empty.
type Progress struct {
	Leads   bool   `json:"leads"`
	Step    string `json:"step,omitempty"`
	Failure string `json:"failure,omitempty"`
	// Seeded means that this process's last seed has succeeded. Another caller may have received a failure.
	Seeded bool `json:"seeded,omitempty"`
}

// Service seeds its own region, and is a source for the others. Set the exported fields, and then call Run.
type Service struct {
	Region    string
	Index     int
	Arbiter   *arbiter.Arbiter
	Journal   *journal.Journal
	Databases *storerecovery.Service
	Regions   func() *adminclient.Client
	Log       *slog.Logger

	running sync.WaitGroup
	mu      sync.Mutex
	// life is the context of Run, or nil outside it.
	life                  context.Context
	cancel                context.CancelFunc
	source, step, failure string
	isSeeded              bool
}

// Run permits seeds until ctx ends.
func (s *Service) Run(ctx context.Context) {
	s.locked(func() { s.life = ctx })
	<-ctx.Done()
	s.locked(func() { s.life = nil })
	s.running.Wait()
}

func (s *Service) locked(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
}

func (s *Service) report(step string) { s.locked(func() { s.step = step }) }

// advance starts a seed if one is needed or unfinished. It reports each failure once.
func (s *Service) advance(ctx context.Context, source string, isNeeded bool) (Progress, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	p := Progress{Leads: s.Databases.Leads(), Step: s.step, Failure: s.failure}
	s.failure = ""
	if p.Step != "" && (!p.Leads || source != s.source) {
		s.cancel()
	}
	if p != (Progress{Leads: true}) {
		return p, nil
	}
	p.Seeded = s.isSeeded
	if s.life == nil {
		return p, errors.New("the coordinator is starting or stopping")
	}
	if isUnfinished, err := s.Journal.SeedUnfinished(ctx); err != nil || !isUnfinished && !isNeeded {
		return p, err
	}
	p.Step = "reading the positions of " + source
	work, cancel := context.WithCancel(s.life)
	s.cancel, s.source, s.step = cancel, source, p.Step
	s.running.Go(func() {
		defer cancel()
		failure := ""
		if err := s.seed(work, source); err != nil {
			failure = err.Error()
			s.Log.Error("the seed of this region has stopped", "source", source, "err", err)
		} else {
			s.Log.Info("this region is seeded", "source", source)
		}
		s.locked(func() { s.step, s.failure, s.isSeeded = "", failure, failure == "" })
	})
	return p, nil
}
