package server

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"

	"github.com/lockstep-tx/lockstep/coordinator/api/admin"
	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/coordinator/internal/health"
	"github.com/lockstep-tx/lockstep/coordinator/internal/journalguard"
	"github.com/lockstep-tx/lockstep/coordinator/internal/participantstore"
	"github.com/lockstep-tx/lockstep/coordinator/internal/seed"
	"github.com/lockstep-tx/lockstep/coordinator/internal/storerecovery"
	"github.com/lockstep-tx/lockstep/coordinator/invoke"
	"github.com/lockstep-tx/lockstep/region/failover"
	"github.com/lockstep-tx/lockstep/region/failover/conduct"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// This file connects the checks and the recovery of participants' databases.

// openParticipantStores must precede the first request to a participant.
func (s *Server) openParticipantStores(ctx context.Context) (err error) {
	var with participantstore.Dependencies
	switch r := s.regions; {
	case r != nil:
		with = participantstore.Dependencies{
			Deployment: r.identity.ID, Regions: r.addresses, Table: r.place.Registry().Table, Changed: r.place.Registry().Changed,
			Arbiter: r.arbiter, Admin: r.admin, Participants: r.http, Serving: r.serving, Owners: r.place.Owners,
		}
	case len(s.cfg.ParticipantDatabases) == 0:
		return nil
	default:
		if with, err = s.witnessWithoutArbiter(); err != nil {
			return err
		}
	}
	with.Region, with.Etcd, with.Watcher, with.Log = s.cfg.Region, s.etcd, s.etcd, s.log
	with.TrustNewServers = s.cfg.TrustNewDatabaseServers
	with.Member = func() string { return s.member.ID }                                    // The id is made later.
	with.RouteOverGRPC = func(endpoint string, r *http.Request) (*http.Response, error) { // The invoker is built later.
		return s.invoker.RouteOverGRPC(endpoint, r)
	}
	if s.shards != nil {
		with.Clusters = s.shards.Clients
	}
	s.databases = &participantstore.Witness{Dependencies: with}
	with.Participants.Transport = s.databases.Transport(s.gate.Transport(with.Participants.Transport))
	return s.databases.Open(ctx)
}

// serving implements participantstore.Dependencies.Serving.
func (r *regions) serving(ctx context.Context) (func(region string, n int) bool, error) {
	// In this order, an operation that ends meanwhile shows in the owners.
	var receiving []string
	switch run, err := (&conduct.Conductor{Arbiter: r.arbiter}).Load(ctx, ""); {
	case errors.Is(err, conduct.ErrNone):
	case err != nil:
		return nil, err
	case run.Plan.Kind == failover.Forced:
		receiving = []string{run.Plan.To}
	default: // A drill or an abort returns slots to their source.
		receiving = []string{run.Plan.To, run.Plan.From}
	}
	owners, err := r.arbiter.Owners(ctx)
	if err != nil {
		return nil, err
	}
	return func(region string, n int) bool {
		return owners[n].Region == region || slices.Contains(receiving, region)
	}, nil
}

// callWitness is nil if no database is checked.
func (s *Server) callWitness() invoke.Witness {
	if s.databases == nil {
		return nil
	}
	return s.databases
}

func (s *Server) buildStoreRecovery() {
	if s.databases == nil {
		return
	}
	s.storeRecovery = &storerecovery.Service{
		Region: s.cfg.Region, Log: s.log, Witness: s.databases, Journal: s.journal, Invoker: s.invoker, Runner: s.runner,
		JournalLoss: func(ctx context.Context) (journalguard.Loss, error) { return s.receipts.FindInRegion(ctx) },
		Place:       storerecovery.OneRegion(s.cfg.Region), Leads: func() bool { return s.regions != nil && s.mine(0) },
	}
	if r := s.regions; r != nil {
		s.storeRecovery.Place, s.storeRecovery.Replica = r.place, r.replica
		r.seed = &seed.Service{Region: s.cfg.Region, Index: r.place.Index(), Arbiter: r.arbiter, Journal: s.journal, Databases: s.storeRecovery, Log: s.log,
			Regions: func() *adminclient.Client { return s.controlService().Regions }}
	}
}

// checkParticipantStore returns a failing component if a participant must not use its database. Other failures are left to its probe.
func (s *Server) checkParticipantStore(ctx context.Context, database *registry.Participant, probed health.Component) health.Component {
	w := s.databases
	if !w.Checks(database) {
		return probed
	}
	report, err := w.Check(ctx, database)
	bound := w.Bindings()[participantstore.Site{Region: s.cfg.Region, Database: database.Name}].Generation > 0
	probed.Unchecked = bound && errors.Is(err, participantstore.ErrUnsupported)
	if failing := !probed.Up || report.Problem != nil; err == nil && failing {
		switch several, unread := w.Several(ctx, database.Endpoints[s.cfg.Region]); {
		case unread != nil: // The participant is reported as failing in any case.
			s.log.Debug("could not compare the databases of a participant's processes", "participant", database.Name, "err", unread)
		case several != nil:
			report.Problem = several
		}
	}
	if err != nil || report.Problem == nil || report.Problem.Cause == storecheck.Unconfirmed {
		return probed
	}
	component := health.Observed(health.Participant, s.cfg.Region, database.Name, report.Problem)
	component.Store = string(report.Problem.Cause)
	component.Runbook = participantstore.Runbook
	return component
}

func (s *Server) mountParticipantStores(mux *http.ServeMux) {
	if s.databases == nil {
		return
	}
	s.databases.Mount(mux, respondJSON)
	mux.HandleFunc("GET "+storerecovery.OpenPath, func(w http.ResponseWriter, req *http.Request) {
		generation, err := strconv.ParseInt(req.URL.Query().Get("generation"), 10, 64)
		if err != nil {
			admin.Refuse(w, req, http.StatusBadRequest, "generation must be a number")
			return
		}
		open, err := s.storeRecovery.Open(req.Context(), req.URL.Query().Get("id"), generation)
		respondJSON(w, req, open, err)
	})
	mux.HandleFunc("POST "+storerecovery.Path, s.serveStoreRecovery)
}

func (s *Server) serveStoreRecovery(w http.ResponseWriter, req *http.Request) {
	var in storerecovery.Request
	if err := json.NewDecoder(http.MaxBytesReader(w, req.Body, 4<<10)).Decode(&in); err != nil {
		admin.Refuse(w, req, http.StatusBadRequest, fmt.Sprintf("body: %v", err))
		return
	}
	progress, started, err := s.storeRecovery.Recover(in)
	if started || in.Resume || err != nil {
		admin.AuditRequest(req, s.log, "recover participant database", err, "participant", in.Database, "accept_loss", in.AcceptLoss, "force", in.Force, "old_server_stopped", in.OldServerStopped)
	}
	respondJSON(w, req, progress, err)
}

// SetApplied implements applier.Journal. An effect counts as applied only once the loss of its commit would be noticed.
func (j polledJournal) SetApplied(ctx context.Context, seqs map[[2]int]uint64) error {
	if err := j.witness.Save(ctx); err != nil {
		return err
	}
	return j.Merged.SetApplied(ctx, seqs)
}
