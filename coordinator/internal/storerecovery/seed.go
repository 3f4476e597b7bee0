package storerecovery

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/participantstore"
	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/registry"
)

// This file recovers all replicas from one region, for a journal that is about to skip events.

// CheckCopy fails if CopyFrom cannot supply some replicated database.
func (s *Service) CheckCopy(source string) error {
	_, err := s.replicas(source)
	return err
}

func (s *Service) replicas(source string) (names []string, _ error) {
	table := s.Witness.Table()
	if table == nil {
		return nil, errors.New("the participants are not known yet")
	}
	for _, d := range table.Databases() {
		switch {
		case d.EffectivePlacement() != registry.Replicated:
		case s.Witness.Replicas().IsAside(participantstore.Site{Region: s.Region, Database: d.Name}): // Its own recovery copies everything.
		case s.Witness.Replicas().IsAside(participantstore.Site{Region: source, Database: d.Name}): // The copy would mark an intact database, and then fail.
			return nil, fmt.Errorf("the database of %s in %s is set aside, so it cannot be copied; recover it first (docs/%s)", d.Name, source, participantstore.Runbook)
		case d.Can == nil || !d.Can.History || d.Endpoints[source] == "" || !s.Witness.Checks(&d):
			return nil, fmt.Errorf("participant %s cannot copy its history from %s; seed the region from a backup (docs/backup.md)", d.Name, source)
		default:
			names = append(names, d.Name)
		}
	}
	return names, nil
}

// CopyFrom returns nil once each replicated database has every posting that a region had before the call.
func (s *Service) CopyFrom(ctx context.Context, source string, report func(step string)) error {
	names, err := s.replicas(source)
	if err != nil {
		return err
	}
	s.isSeeding.Store(true)
	defer s.isSeeding.Store(false)
	for _, name := range names {
		if err := s.copyDatabase(ctx, Request{Database: name, Force: true, Resume: true, source: source}, report); err != nil {
			return fmt.Errorf("recover the database of %s: %w", name, err)
		}
	}
	return nil
}

// copyDatabase first awaits a running recovery, which may have read its source too early.
func (s *Service) copyDatabase(ctx context.Context, in Request, report func(step string)) error {
	var own *recovery
	in.onStart = func(r *recovery) { own = r }
	for {
		var state Progress
		var err error
		if own == nil {
			state, _, err = s.Recover(in)
		} else {
			state = own.progress()
		}
		switch {
		case err != nil:
			return err
		case state.Stopped != "":
			return errors.New(state.Stopped)
		case own != nil && state.Done && len(state.Cases) > 0:
			return fmt.Errorf("%d accounts could not be restored: %s", len(state.Cases), state.Cases[0])
		case own != nil && state.Done:
			return nil
		}
		report(in.Database + ": " + state.Step)
		if err := delay.Sleep(ctx, 200*time.Millisecond); err != nil {
			return err
		}
	}
}
