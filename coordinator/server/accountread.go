package server

import "github.com/lockstep-tx/lockstep/coordinator/internal/accountread"

func (s *Server) accountReader() *accountread.Server {
	if s.regions == nil {
		return &accountread.Server{}
	}
	p := s.regions.place
	return &accountread.Server{Owners: p.Owners, Participants: p.Registry().Table, RegionName: p.RegionName, HTTP: s.regions.http}
}
