package server

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"

	"github.com/lockstep-tx/lockstep/coordinator/api/admin"
	"github.com/lockstep-tx/lockstep/coordinator/internal/settlement"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// recordBytesMax is above the largest record that the store accepts.
const recordBytesMax = 2 << 20

// mountSettlement serves the steps of `lockstep region divergence post`.
func (s *Server) mountSettlement(mux *http.ServeMux) {
	handle := func(pattern, act string, step func(*http.Request, *settlement.Settler, txn.Gid) (settlement.Result, error)) {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			gid, settler := txn.Gid(r.URL.Query().Get("gid")), s.regions.takeover.Settler()
			if gid == "" {
				http.Error(w, "gid is required", http.StatusBadRequest)
				return
			}
			if settler.Table == nil || settler.Owners == nil {
				http.Error(w, "this coordinator has not read the arbiter yet; repeat the request", http.StatusServiceUnavailable)
				return
			}
			r.Body = http.MaxBytesReader(w, r.Body, recordBytesMax)
			result, err := step(r, settler, gid)
			if r.Method == http.MethodPost {
				admin.AuditOf(r.Context(), s.log, act, err, "gid", gid)
			}
			if result.Gid = string(gid); err != nil {
				result.Error, result.Manual = err.Error(), errors.Is(err, settlement.ErrManual)
			}
			w.Header().Set("Content-Type", "application/json")
			_ = json.NewEncoder(w).Encode(result) // fails only if the caller has disconnected
		})
	}
	handle("GET "+settlement.PostingsPath, "", s.settlePostings)
	handle("POST "+settlement.PostingsPath, "post settlement", s.settlePostings)
	handle("POST "+settlement.ReplicatedPath, "post replicated branches", func(r *http.Request, settler *settlement.Settler, gid txn.Gid) (settlement.Result, error) {
		lost, err := s.lostDecision(r.Context(), settler, gid)
		if err != nil {
			return settlement.Result{}, err
		}
		return settler.PostReplicated(r.Context(), gid, lost)
	})
	handle("POST "+settlement.OverrulePath, "overrule abort", func(r *http.Request, settler *settlement.Settler, gid txn.Gid) (settlement.Result, error) {
		return settlement.Result{}, s.overrule(r.Context(), settler, gid, r.Body)
	})
	handle("POST "+settlement.WaivePath, "waive cancels", func(r *http.Request, settler *settlement.Settler, gid txn.Gid) (settlement.Result, error) {
		confirmed, err := settler.ConfirmedBranches(r.Context(), gid)
		if err != nil {
			return settlement.Result{}, err
		}
		return settlement.Result{}, s.runner.WaiveCancelsOf(r.Context(), gid, confirmed)
	})
}

func (s *Server) settlePostings(r *http.Request, settler *settlement.Settler, gid txn.Gid) (settlement.Result, error) {
	lost, err := s.lostDecision(r.Context(), settler, gid)
	if err != nil {
		return settlement.Result{}, err
	}
	return settler.Settle(r.Context(), gid, lost, r.Method != http.MethodPost)
}

// lostDecision returns a failed region's decision past its seal, or nil. It prefers a commit.
func (s *Server) lostDecision(ctx context.Context, settler *settlement.Settler, gid txn.Gid) (lost *record.Tx, _ error) {
	for i := range settler.Regions {
		tx, err := s.regions.takeover.DivergedDecision(ctx, i+1, slot.Of(string(gid)), gid)
		if err != nil {
			return nil, err
		}
		if tx != nil && (lost == nil || tx.State.Phase.Commit()) {
			lost = tx
		}
	}
	return lost, nil
}

// completeCommit is api.Config.Complete.
func (s *Server) completeCommit(ctx context.Context, stored *txn.State, repeat *txn.Spec) error {
	if s.regions == nil || !settlement.MayBeIncomplete(stored, repeat) {
		return nil
	}
	return s.regions.takeover.Settler().Complete(ctx, stored, repeat)
}

// overrule stores a committed record in place of an abort, but only if all of its branches are posted.
func (s *Server) overrule(ctx context.Context, settler *settlement.Settler, gid txn.Gid, body io.Reader) error {
	raw, err := io.ReadAll(body)
	if err != nil {
		return err
	}
	tx, err := record.Decode(raw)
	if err != nil {
		return err
	}
	if tx.State.Gid != gid {
		return fmt.Errorf("the record belongs to %q, not %q", string(tx.State.Gid), string(gid))
	}
	if err := settler.Verify(ctx, &tx.State); err != nil {
		return err
	}
	return s.journal.Overrule(ctx, tx)
}
