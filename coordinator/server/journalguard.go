package server

import (
	"context"
	"encoding/json"
	"net/http"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/api/admin"
	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/internal/journalguard"
	"github.com/lockstep-tx/lockstep/coordinator/internal/tasks"
	"github.com/lockstep-tx/lockstep/region/delay"
)

// guardJournal returns nil for SQLite, which has no standbys, unless a restore has recorded a loss.
func (s *Server) guardJournal(ctx context.Context) (engine.JournalGuard, error) {
	s.receipts = journalguard.New(s.journal, s.etcd, s.log)
	if s.shards != nil {
		s.receipts.Others = s.shards.Others
	}
	if s.journal.OnServer() {
		return s.receipts, nil
	}
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	if loss, err := s.receipts.Find(ctx); err != nil || len(loss.Slots) == 0 {
		return nil, err
	}
	return s.receipts.CheckOnly(), nil
}

// maintainReceipts warns about asynchronous standbys and deletes old receipts, at start and then every hour.
func (s *Server) maintainReceipts(ctx context.Context) {
	for {
		round, cancel := context.WithTimeout(ctx, time.Minute)
		if d := s.journal.DiagnoseStandbys(round); d.Fix != "" && ctx.Err() == nil {
			s.log.Warn("journal: "+d.Detail, "fix", d.Fix)
		}
		err := s.receipts.Trim(round, s.cfg.KeepOutcomes)
		tasks.RoundEnded(ctx, err)
		if err != nil && ctx.Err() == nil {
			s.log.Warn("old journal receipts were not deleted", "err", err)
		}
		cancel()
		if !delay.Wait(ctx, time.Hour) {
			return
		}
	}
}

// mountJournalLoss serves `lockstep journal check` and `lockstep journal accept-loss`.
func (s *Server) mountJournalLoss(mux *http.ServeMux) {
	mux.HandleFunc("GET "+journalguard.Path, func(w http.ResponseWriter, r *http.Request) {
		loss, err := s.receipts.FindInRegion(r.Context())
		if err == nil && len(loss.Slots) > 0 {
			loss.Heads, err = s.runner.LastEvents(r.Context())
		}
		respondJSON(w, r, loss, err)
	})
	mux.HandleFunc("POST "+journalguard.Path, func(w http.ResponseWriter, r *http.Request) {
		loss, err := s.receipts.AcceptInRegion(r.Context())
		admin.AuditRequest(r, s.log, "accept journal loss", err, "slots", loss.Slots)
		respondJSON(w, r, loss, err)
	})
}

func respondJSON(w http.ResponseWriter, r *http.Request, body any, err error) {
	if err != nil {
		admin.Refuse(w, r, http.StatusServiceUnavailable, err.Error())
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(body) // fails only if the caller has disconnected
}
