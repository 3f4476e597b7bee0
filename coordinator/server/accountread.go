package server

import (
	"context"
	"slices"

	"github.com/lockstep-tx/lockstep/coordinator/auth"
	"github.com/lockstep-tx/lockstep/coordinator/internal/accountread"
	"github.com/lockstep-tx/lockstep/coordinator/internal/historycopy"
	"github.com/lockstep-tx/lockstep/region/registry"
)

func (s *Server) accountReader() *accountread.Server {
	if s.regions == nil {
		return &accountread.Server{}
	}
	p := s.regions.place
	return &accountread.Server{Owners: p.Owners, Participants: p.Registry().Table, RegionName: p.RegionName, HTTP: s.regions.http, MayRead: s.mayReadAccounts, Count: s.countRead,
		ConfirmOwners: p.ConfirmOwners, MayBeDeposed: s.mayBeDeposed, Heard: p.Heard, MoveWait: accountread.MoveWait, Do: s.runner.Do}
}

func (s *Server) historyCopier() *historycopy.Server {
	if s.regions == nil {
		return &historycopy.Server{}
	}
	return &historycopy.Server{Region: s.cfg.Region, Participants: s.regions.place.Registry().Table, MayUse: s.mayReadAccounts, HTTP: s.regions.http}
}

// mayReadAccounts admits an application only if the participant lists its tenant by name.
func (s *Server) mayReadAccounts(ctx context.Context, p *registry.Participant) bool {
	id := auth.From(ctx)
	return id.Role != auth.RoleApplication || slices.Contains(p.Tenants, s.tenants.Of(id))
}
