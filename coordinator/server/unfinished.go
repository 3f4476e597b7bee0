package server

import (
	"github.com/lockstep-tx/lockstep/coordinator/internal/unfinished"
	"github.com/lockstep-tx/lockstep/region/slot"
)

func (s *Server) unfinishedPoster() *unfinished.Poster {
	r := s.regions
	owners := func() *slot.Map {
		if r.place.Registry().Table() == nil {
			return nil
		}
		return r.place.Owners()
	}
	return &unfinished.Poster{
		Journal: s.journal, Owners: owners, Applies: s.applies, Do: s.runner.Do, Confirmed: r.applier.Confirmed,
		Invoker: s.tracer.Calls(s.invoker), Log: s.log,
	}
}
