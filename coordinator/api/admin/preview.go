package admin

import (
	"context"
	"errors"
	"net/http"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

// previewResolve returns the transaction that resolve would act on, or the refusal that resolve would give. It changes nothing.
// It has its own route, because an older coordinator would ignore a dry-run parameter and resolve the transaction.
func (s *Server) previewResolve(w http.ResponseWriter, r *http.Request) {
	gid, ok := s.gidOf(w, r)
	if !ok {
		return
	}
	decision := r.URL.Query().Get("decision")
	if decision != "commit" && decision != "abort" && decision != CommitIfHeld {
		writeError(w, http.StatusBadRequest, &Error{Code: "invalid", Text: "decision: must be commit or abort", Next: "lockstep tx resolve --help"})
		return
	}
	rep, err := s.resolvable(r.Context(), txn.Gid(gid), decision != "abort", isUnverified(r.URL.Query()))
	view := ViewOf(&rep, true)
	if err == nil {
		view.Warnings, err = s.cover(r.Context(), txn.Gid(gid), decision, isUnverified(r.URL.Query()), true)
	}
	if err != nil {
		refused(w, gid, err)
		return
	}
	write(w, http.StatusOK, view)
}

func (s *Server) resolvable(ctx context.Context, gid txn.Gid, commit, isUnverified bool) (engine.Reply, error) {
	rep, err := s.Engine.Do(ctx, engine.Request{Gid: gid, Want: engine.WantAccepted})
	if err != nil {
		return rep, err
	}
	if commit && s.Late != nil {
		if err := s.contradicted(ctx, gid); err != nil {
			return rep, err
		}
		late, err := s.Late.Record(ctx, gid)
		if err != nil {
			return rep, err
		}
		if rep.State.Phase == txn.PhaseNone && late != nil && late.State.Phase.Commit() {
			return engine.Reply{State: late.State}, nil
		}
	}
	rep.State.Gid = gid
	_, _, err = txn.Step(rep.State, txn.Resolve{Commit: commit, Reason: "dry run", ByOperator: true})
	skipsCheck := commit && isUnverified && rep.State.AwaitsPayloads()
	switch {
	case s.CheckCommit == nil, skipsCheck:
	case commit && err == nil:
		err = s.CheckCommit(ctx, gid)
	case !commit && rep.State.IsProven() && isFinalRefusal(s.CheckCommit(ctx, gid)): // Only an abort can end it.
		err = nil
	}
	return rep, err
}

// isFinalRefusal is false for a refusal that the failed region's return would end.
func isFinalRefusal(err error) bool {
	refusal, isRefusal := errors.AsType[*txn.Error](err)
	return isRefusal && refusal.Code != txn.CodeInDoubt
}
