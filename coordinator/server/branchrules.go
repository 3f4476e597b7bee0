package server

import (
	"fmt"
	"sync"

	"github.com/lockstep-tx/lockstep/coordinator/internal/access"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// participantAccess returns the rules for which tenant may use which participant.
func (s *Server) participantAccess() (access.Participants, error) {
	rules := access.Participants{RegisteredOnly: s.cfg.RegisteredOnly}
	if s.regions != nil {
		rules.Table = s.regions.place.Registry().Table
		return rules, nil
	}
	table, err := access.ParseParticipants(s.cfg.ParticipantTenants)
	if err != nil {
		return rules, fmt.Errorf("participant-tenants: %w", err)
	}
	rules.Table = func() *registry.Table { return table }
	return rules, nil
}

// tryRule implements --missing-try.
func (s *Server) tryRule() func(confirmURL string) bool {
	if s.cfg.MissingTry == "allow" {
		return nil
	}
	var warned sync.Once
	return func(confirmURL string) bool {
		if s.cfg.MissingTry == "refuse" || s.invoker.Fenced(confirmURL) {
			return true
		}
		warned.Do(func() {
			s.log.Warn("a branch without try_url or no_try is confirmed without a try; --missing-try refuse prevents that", "url", access.MaskURLs(confirmURL))
		})
		return false
	}
}

// recovering reports whether a failed region may have transactions of the gid's slot that are unknown here.
func (s *Server) recovering(gid string) bool {
	if s.regions == nil {
		return false
	}
	owners := s.regions.place.Owners()
	return owners == nil || owners[slot.Of(gid)].MayLackCommits()
}
