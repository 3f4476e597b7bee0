package server

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net/http"

	"github.com/lockstep-tx/lockstep/coordinator/api/admin"
	"github.com/lockstep-tx/lockstep/coordinator/internal/confinement"
	"github.com/lockstep-tx/lockstep/region/arbiter"
)

// This file connects package confinement.

// openConfinement must precede the first request to a participant, and the first write to the arbiter.
func (s *Server) openConfinement(ctx context.Context) (err error) {
	s.confined = &confinement.Member{Etcd: s.etcd, Store: arbiter.New(s.etcd, s.log), Log: s.log, IsSingleRegion: s.regions == nil}
	s.gate = &confinement.Gate{
		State: func(context.Context) (*confinement.State, error) { return s.confined.State(), nil },
	}
	hasServed := false
	if r := s.regions; r != nil {
		s.confined.Store = r.arbiter
		s.confined.Deployment = r.identity.ID
		s.gate.Table = r.place.Registry().Table
		if hasServed, err = s.hasServedHere(ctx); err != nil {
			return err
		}
	}
	return s.confined.Enter(ctx, hasServed)
}

// isCopy reports whether this deployment was restored beside its original.
func (s *Server) isCopy() bool {
	state := s.confined.State()
	return state != nil && state.IsCopy
}

// confinementWarnings is for lockstep status.
func (s *Server) confinementWarnings() []string {
	if s.confined.State() == nil {
		return nil
	}
	return []string{"this deployment was restored, and calls only the participants that were restored with it or taken over; see docs/" + confinement.Runbook}
}

func (s *Server) serveTakeOver(w http.ResponseWriter, r *http.Request) {
	var in confinement.Takeover
	err := json.NewDecoder(http.MaxBytesReader(w, r.Body, 64<<10)).Decode(&in)
	if err = cmp.Or(err, in.Check()); err == nil && s.regions != nil {
		err = errors.New("with an arbiter, run the command with --context, so that the arbiter's audit has it")
	}
	if err != nil {
		admin.Refuse(w, r, http.StatusBadRequest, err.Error())
		return
	}
	err = in.Apply(r.Context(), s.confined.Store)
	admin.AuditRequest(r, s.log, "take over", err, "participants", in.String())
	respondJSON(w, r, in, err)
}
