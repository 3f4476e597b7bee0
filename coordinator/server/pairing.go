package server

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/identity"
	"github.com/lockstep-tx/lockstep/coordinator/internal/witness"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/survival"
)

// This file makes a running coordinator start again when, under --survive region, an empty journal database replaces a lost one.

const pairingTimeout = 5 * time.Second

// isFailedOver is identity.Stores.IsFailedOver.
func (s *Server) isFailedOver(ctx context.Context) (bool, error) {
	roster, _, err := s.regions.arbiter.Roster(ctx)
	if err != nil {
		return false, fmt.Errorf("read the roster: %w", err)
	}
	if !roster.IsOut(s.cfg.Region) {
		return false, nil
	}
	owners, err := s.regions.arbiter.Owners(ctx)
	if err != nil {
		return false, fmt.Errorf("read the slots' owners: %w", err)
	}
	return survival.AllStrict(owners) && !slices.ContainsFunc(owners[:], s.ownsOrReceives), nil
}

func (s *Server) ownsOrReceives(o slot.Owner) bool {
	return o.Region == s.cfg.Region || o.To == s.cfg.Region
}

// watchPairing must precede admitStores.
func (s *Server) watchPairing(ctx context.Context) error {
	if s.regions == nil || !s.cfg.SurvivesRegion() || s.cfg.JournalUrl == "" && len(s.cfg.JournalDatabases) == 0 {
		return nil
	}
	id, err := s.journal.Identity(ctx)
	s.regions.witness.Pairing = pairing{s, id.ID}
	return err
}

type pairing struct {
	server    *Server
	journalID int64
}

// CheckEtcd implements witness.Pairing.
func (p pairing) CheckEtcd(ctx context.Context) error {
	id, err := identity.JournalOf(ctx, p.server.etcd)
	if err == nil && id != p.journalID {
		return &witness.Refusal{Cause: "another coordinator has replaced a database of its journal"}
	}
	return err
}

// CheckJournal implements witness.Pairing. Until the failover, the coordinator keeps serving the other databases' slots.
func (p pairing) CheckJournal(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, pairingTimeout)
	defer cancel()
	if isFailedOver, err := p.server.isFailedOver(ctx); !isFailedOver {
		return err
	}
	if replacement, err := p.server.journal.FindReplacement(ctx, p.journalID); replacement == nil {
		return err
	}
	return &witness.Refusal{Cause: "a database of its journal is empty"}
}
