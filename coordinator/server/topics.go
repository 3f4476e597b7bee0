package server

import (
	"slices"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/internal/topics"
	"github.com/lockstep-tx/lockstep/coordinator/record"
)

// buildTopics returns the table of DTM's topics.
func (s *Server) buildTopics() engine.KV {
	local := s.regionStore().KV()
	if s.regions == nil {
		return local
	}
	s.topics = topics.New(topics.Config{
		Region: s.cfg.Region, Local: local, Arbiter: s.regions.arbiter, Survive: s.cfg.SurvivesRegion(), HasOlderPeer: s.hasPeerWithLocalTopics, Log: s.log,
	})
	return s.topics
}

func (s *Server) hasPeerWithLocalTopics() bool {
	view := s.runner.View()
	return view != nil && slices.ContainsFunc(view.Members, func(m engine.Member) bool { return m.RecordFormat < record.OpenFormat })
}
