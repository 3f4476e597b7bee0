package server

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"

	"github.com/lockstep-tx/lockstep/coordinator/api/admin"
	"github.com/lockstep-tx/lockstep/coordinator/internal/health"
	"github.com/lockstep-tx/lockstep/coordinator/internal/participantstore"
	"github.com/lockstep-tx/lockstep/coordinator/internal/storerecovery"
	"github.com/lockstep-tx/lockstep/coordinator/invoke"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// This file connects the checks and the recovery of participants' databases.

// openParticipantStores must precede the first request to a participant.
func (s *Server) openParticipantStores(ctx context.Context) error {
	r := s.regions
	if r == nil {
		return nil
	}
	r.databases = &participantstore.Witness{Dependencies: participantstore.Dependencies{
		Region: s.cfg.Region, Deployment: r.identity.ID, Regions: r.addresses, Table: r.place.Registry().Table, Arbiter: r.arbiter,
		Etcd: s.etcd, Admin: r.admin, Participants: r.http, Log: s.log,
	}}
	if s.shards != nil {
		r.databases.OtherClusters = s.shards.Others
	}
	r.http.Transport = r.databases.Transport(r.http.Transport)
	return r.databases.Open(ctx)
}

// callWitness is nil in a deployment without regions.
func (s *Server) callWitness() invoke.Witness {
	if s.regions == nil {
		return nil
	}
	return s.regions.databases
}

func (s *Server) newStoreRecovery() *storerecovery.Service {
	r := s.regions
	return &storerecovery.Service{
		Region: s.cfg.Region, Log: s.log, Witness: r.databases, Journal: s.journal, Invoker: s.invoker, Runner: s.runner,
		Place: r.place, Replica: r.replica, Applier: r.applier, Leads: func() bool { return s.mine(0) },
	}
}

// checkParticipantStore returns a failing component if a participant must not use its database. Other failures are left to its probe.
func (s *Server) checkParticipantStore(ctx context.Context, database *registry.Participant) (_ health.Component, failing bool) {
	w := s.regions.databases
	if !w.Checks(database) {
		return health.Component{}, false
	}
	report, err := w.Check(ctx, database)
	if err != nil || report.Problem == nil || report.Problem.Cause == storecheck.Unconfirmed {
		return health.Component{}, false
	}
	component := health.Observed(health.Participant, s.cfg.Region, database.Name, report.Problem)
	component.Store = string(report.Problem.Cause)
	component.Runbook = participantstore.Runbook
	return component, true
}

func (s *Server) mountParticipantStores(mux *http.ServeMux) {
	r := s.regions
	mux.HandleFunc("GET "+participantstore.PositionsPath, func(w http.ResponseWriter, req *http.Request) {
		positions, err := r.databases.RegionPositions(req.Context())
		respondJSON(w, req, positions, err)
	})
	mux.HandleFunc("POST "+participantstore.PositionsPath, func(w http.ResponseWriter, req *http.Request) {
		var entered storecheck.Position
		if err := json.NewDecoder(http.MaxBytesReader(w, req.Body, 64<<10)).Decode(&entered); err != nil {
			admin.Refuse(w, req, http.StatusBadRequest, fmt.Sprintf("body: %v", err))
			return
		}
		r.databases.Entered(entered)
		respondJSON(w, req, []storecheck.Position{r.databases.Position(entered.ID)}, nil)
	})
	mux.HandleFunc("GET "+storerecovery.OpenPath, func(w http.ResponseWriter, req *http.Request) {
		generation, err := strconv.ParseInt(req.URL.Query().Get("generation"), 10, 64)
		if err != nil {
			admin.Refuse(w, req, http.StatusBadRequest, "generation must be a number")
			return
		}
		open, err := r.storeRecovery.Open(req.Context(), req.URL.Query().Get("id"), generation)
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
	progress, started, err := s.regions.storeRecovery.Recover(in)
	if started || in.Resume || err != nil {
		admin.AuditRequest(req, s.log, "recover participant database", err, "participant", in.Database, "accept_loss", in.AcceptLoss, "force", in.Force)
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
