package server

import "github.com/lockstep-tx/lockstep/coordinator/internal/planning"

func (s *Server) newPlanner() *planning.Planner {
	if s.regions == nil {
		return &planning.Planner{}
	}
	p := s.regions.place
	if s.cfg.SkipCommitChecks {
		s.log.Warn("--skip-commit-checks is set, so a client's mistake can leave a transaction half posted or unreplicated")
	}
	return &planning.Planner{
		Region: s.cfg.Region, Owners: p.Owners, Participants: p.Registry().Table, HTTP: s.regions.http, Log: s.log,
		IsReplicated: s.invoker.IsReplicated, SkipCommitChecks: s.cfg.SkipCommitChecks, AllowNoTry: s.cfg.MissingTry == "allow",
		WaitForLostBranches: s.cfg.WaitForLostBranches, ConfirmOwners: p.ConfirmOwners, ListPartlyPosted: s.regions.takeover.ListPartlyPosted,
		IsReserved: s.regions.takeover.IsReserved, RequireRoute: p.RequireRoute, ConfirmAbsent: p.ConfirmAbsent,
	}
}
