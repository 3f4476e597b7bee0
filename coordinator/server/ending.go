package server

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/api/admin"
	"github.com/lockstep-tx/lockstep/coordinator/dtmwire"
	"github.com/lockstep-tx/lockstep/coordinator/internal/ending"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/posting"
)

// endTimeout is below the CLI's, so that the operator learns how far the request got.
const endTimeout = 25 * time.Second

// mountEnding serves lockstep tx end.
func (s *Server) mountEnding(mux *http.ServeMux) {
	mux.HandleFunc("GET "+ending.Path, func(w http.ResponseWriter, r *http.Request) { respondJSON(w, r, struct{}{}, nil) })
	mux.HandleFunc("POST "+ending.Path, func(w http.ResponseWriter, r *http.Request) {
		gid := r.URL.Query().Get("gid")
		request, err := readEndRequest(w, r)
		var result ending.Result
		if err == nil {
			ctx, cancel := context.WithTimeout(r.Context(), endTimeout)
			defer cancel()
			result, err = s.end(ctx, txn.Gid(gid), request)
		}
		if !request.DryRun {
			admin.AuditRequest(r, s.log, "end", err, "gid", gid, "action", request.Action, "branches", request.Branches, "url", bare(request.URL),
				"unverified", request.Unverified, "no_compensation", request.NoCompensation, "compensation", result.Compensation, "steps", len(result.Steps))
		}
		if err != nil {
			admin.RefuseTransaction(w, gid, err)
			return
		}
		respondJSON(w, r, result, nil)
	})
}

func readEndRequest(w http.ResponseWriter, r *http.Request) (request ending.Request, _ error) {
	query := r.URL.Query()
	decoder := json.NewDecoder(http.MaxBytesReader(w, r.Body, txn.RegisteredBytesMax))
	decoder.DisallowUnknownFields()
	err := errors.Join(dtmwire.CheckGid(query.Get("gid")), decoder.Decode(&request))
	if err == nil && !request.DryRun && strings.TrimSpace(query.Get("reason")) == "" {
		err = errors.New("reason: it is required for the audit log")
	}
	if err != nil {
		return request, &txn.Error{Code: txn.CodeInvalid, Gid: txn.Gid(query.Get("gid")), Text: err.Error()}
	}
	return request, nil
}

func (s *Server) end(ctx context.Context, gid txn.Gid, request ending.Request) (ending.Result, error) {
	ender := ending.Ender{
		Engine: s.runner.Do, Client: s.admin.Engine.Do, Runner: posting.Runner{Invoker: s.invoker}, CheckURL: s.checkBranchURL,
		RequireUpgraded: func(context.Context, bool) error { return nil },
		AwaitReplicated: func(context.Context, txn.Gid) error { return nil },
	}
	if r := s.regions; r != nil {
		deployment := r.place.Deployment()
		ender.Deployment = &posting.Deployment{Table: r.place.Registry().Table(), Owners: r.place.Owners(), Regions: deployment.Regions}
		if ender.Deployment.Table == nil || ender.Deployment.Owners == nil {
			return ending.Result{}, errors.New("this coordinator has not read the arbiter yet; repeat the request")
		}
		ender.Runner.HTTP, ender.AwaitReplicated = r.http, r.takeover.AwaitEndEverywhere
		ender.IsAlteredRepeat = s.planner.IsAlteredRepeat
		ender.RequireUpgraded = func(ctx context.Context, everyRegion bool) error {
			return r.takeover.RequireRoute(ctx, ending.Path, everyRegion)
		}
	}
	return ender.End(ctx, gid, request)
}

func (s *Server) checkBranchURL(address string) error {
	if address == "" {
		return errors.New("an address is empty")
	}
	return s.wire.CheckBranches("", []txn.Branch{{ID: "url", Confirm: address}}, nil)
}
